# Copies a library, and renames every symbol that is not coracle's own.
#
# Rust's static libraries bring memcpy, strlen, sqrtf and the compiler's helpers. A linker would take
# them for the whole program, instead of those of its C library and for its floating-point unit.
function(make_private built private)
    get_filename_component(cargo_folder ${cargo} DIRECTORY)
    find_program(rustc rustc HINTS ${cargo_folder})
    execute_process(COMMAND ${rustc} --print sysroot
        OUTPUT_VARIABLE sysroot OUTPUT_STRIP_TRAILING_WHITESPACE)
    # Rust's own objcopy knows every target. It needs the LLVM library beside rustc.
    file(GLOB rust_tools ${sysroot}/lib/rustlib/*/bin)
    find_program(objcopy NAMES rust-objcopy llvm-objcopy ${OBJCOPY} objcopy HINTS ${rust_tools})
    find_program(nm NAMES ${NM} llvm-nm nm)
    if(NOT objcopy OR NOT nm)
        message(FATAL_ERROR "coracle needs nm and objcopy: install binutils or LLVM")
    endif()

    # Any nm can list the archive's index, even if it cannot read the target's objects.
    execute_process(COMMAND ${nm} --print-armap ${built} OUTPUT_VARIABLE listing ERROR_QUIET)
    string(REGEX MATCHALL "\n[^ \n]+ in " symbols "${listing}")
    list(TRANSFORM symbols REPLACE "\n([^ ]+) in " "\\1")
    if(NOT "coracle_start" IN_LIST symbols)
        message(FATAL_ERROR "${nm} cannot list the symbols of ${built}")
    endif()
    list(FILTER symbols EXCLUDE REGEX "^(coracle|CORACLE)_")
    list(REMOVE_DUPLICATES symbols)
    list(TRANSFORM symbols REPLACE "^.+$" "\\0 coracle_private_\\0\n")
    file(WRITE ${private}.names ${symbols})

    # Bare-metal compilers emit no such note, and GNU ld warns if only some objects have one.
    set(stack_note "")
    if(target MATCHES "-none")
        set(stack_note --remove-section=.note.GNU-stack)
    endif()

    # The embedded bitcode still has the old names.
    execute_process(
        COMMAND ${CMAKE_COMMAND} -E env
            LD_LIBRARY_PATH=${sysroot}/lib DYLD_FALLBACK_LIBRARY_PATH=${sysroot}/lib
            ${objcopy} --redefine-syms=${private}.names
            --remove-section=.llvmbc --remove-section=.llvmcmd ${stack_note} ${built} ${private}
        RESULT_VARIABLE status)
    if(status)
        message(FATAL_ERROR "${objcopy} cannot rename the symbols of ${built}: ${status}")
    endif()
endfunction()
