# Builds libcoracle.a and its header with cargo. docs/embed/c.md explains how to use it.
#
#   cmake -S core/c -B build -D CORACLE_MEMBERS=6
#   cmake --build build
#   cmake --install build --prefix /usr/local
#
# In your own project, add_subdirectory() on this folder also provides the target coracle::coracle.
cmake_minimum_required(VERSION 3.16)
project(coracle VERSION 0.2.0 LANGUAGES NONE)

# Creating a cache entry would discard a parent project's variable of that name (policy CMP0126).
function(coracle_setting name default description)
    if(NOT DEFINED ${name})
        set(${name} "${default}" CACHE STRING "${description}")
    endif()
endfunction()

coracle_setting(CORACLE_TARGET "" "The Rust target, such as thumbv7em-none-eabihf; empty for this machine")
coracle_setting(CORACLE_OPTIMISE "" "Optimisation level: 3 for speed, s or z for size; empty for the default")
coracle_setting(CORACLE_CARGO cargo "The cargo executable")

if(CMAKE_CROSSCOMPILING AND CORACLE_TARGET STREQUAL "")
    message(FATAL_ERROR
        "This is a cross build, but coracle would be built for this machine. Set CORACLE_TARGET to "
        "the Rust target, such as thumbv7em-none-eabihf, before add_subdirectory().")
endif()

# Each also becomes a #define in the header. An empty value selects the default in src/capacities.rs.
set(capacities
    MEMBERS LOG_BYTES LOG_SLOTS SESSIONS PENDING COMMAND_BYTES RESPONSE_BYTES QUERY_BYTES ANSWER_BYTES
    DATAGRAM_BYTES ADDRESS_BYTES FLASH_PAGE_BYTES FLASH_WORD_BYTES)
set(environment "")
foreach(name IN LISTS capacities)
    coracle_setting(CORACLE_${name} "" "A capacity; see docs/embed/c.md")
    if(CORACLE_${name} STREQUAL "")
        list(APPEND environment --unset=CORACLE_${name})
    else()
        list(APPEND environment CORACLE_${name}=${CORACLE_${name}})
    endif()
endforeach()

# A setting that comes after add_subdirectory() is ignored, so show those that must fit the chip.
function(coracle_shown variable name otherwise)
    set(${variable} "${${name}}" PARENT_SCOPE)
    if("${${name}}" STREQUAL "")
        set(${variable} "${otherwise}" PARENT_SCOPE)
    endif()
endfunction()
coracle_shown(shown_target CORACLE_TARGET "this machine")
coracle_shown(shown_page CORACLE_FLASH_PAGE_BYTES default)
coracle_shown(shown_word CORACLE_FLASH_WORD_BYTES default)
message(STATUS "coracle: target ${shown_target}, flash page ${shown_page}, flash word ${shown_word}")

set(level ${CORACLE_OPTIMISE})
if(NOT level)
    set(level 3)
    if(CORACLE_TARGET MATCHES "-none")
        set(level s)
    endif()
endif()

set(cargo_dir ${CMAKE_CURRENT_BINARY_DIR}/cargo)
set(include_dir ${CMAKE_CURRENT_BINARY_DIR}/include)
set(library ${CMAKE_CURRENT_BINARY_DIR}/libcoracle.a)
set(built ${cargo_dir}/${CORACLE_TARGET}/release/libcoracle_c.a)
set(target_option "")
if(NOT CORACLE_TARGET STREQUAL "")
    set(target_option --target ${CORACLE_TARGET})
endif()

# Only ELF libraries get private symbols.
set(is_elf TRUE)
if(CORACLE_TARGET MATCHES "apple|windows|uefi|wasm" OR (NOT CORACLE_TARGET AND (CMAKE_HOST_APPLE OR CMAKE_HOST_WIN32)))
    set(is_elf FALSE)
endif()

# Cargo decides what to rebuild.
add_custom_target(coracle_build ALL
    COMMAND ${CMAKE_COMMAND} -E env ${environment}
        CARGO_PROFILE_RELEASE_LTO=fat CARGO_PROFILE_RELEASE_PANIC=abort
        CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 CARGO_PROFILE_RELEASE_OPT_LEVEL=${level}
        ${CORACLE_CARGO} rustc --locked --quiet --release --package coracle-c
        --features panic-handler --crate-type staticlib --target-dir ${cargo_dir} ${target_option}
    COMMAND ${CMAKE_COMMAND} -D built=${built} -D library=${library} -D include_dir=${include_dir}
        -D is_elf=${is_elf} -D cargo=${CORACLE_CARGO} -D NM=${CMAKE_NM} -D OBJCOPY=${CMAKE_OBJCOPY}
        -D target=${CORACLE_TARGET} -P ${CMAKE_CURRENT_SOURCE_DIR}/cmake/header.cmake
    BYPRODUCTS ${library} ${include_dir}/coracle.h ${include_dir}/coracle_build.h
    WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
    COMMENT "coracle: building the library with cargo"
    VERBATIM)

# For add_subdirectory(). The folder must exist as soon as the target is used, before any build.
file(MAKE_DIRECTORY ${include_dir})
add_library(coracle::coracle STATIC IMPORTED GLOBAL)
set_target_properties(coracle::coracle PROPERTIES
    IMPORTED_LOCATION ${library}
    INTERFACE_INCLUDE_DIRECTORIES ${include_dir})
add_dependencies(coracle::coracle coracle_build)

# A parent project installs its own program instead.
if(NOT CMAKE_SOURCE_DIR STREQUAL CMAKE_CURRENT_SOURCE_DIR)
    return()
endif()
install(FILES ${library} DESTINATION lib)
install(FILES ${include_dir}/coracle.h ${include_dir}/coracle_build.h DESTINATION include)
include(CMakePackageConfigHelpers)
write_basic_package_version_file(coracle-config-version.cmake
    COMPATIBILITY SameMajorVersion ARCH_INDEPENDENT)
install(FILES cmake/coracle-config.cmake ${CMAKE_CURRENT_BINARY_DIR}/coracle-config-version.cmake
    DESTINATION lib/cmake/coracle)
configure_file(cmake/coracle.pc.in coracle.pc @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/coracle.pc DESTINATION lib/pkgconfig)
