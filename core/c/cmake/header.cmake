# Copies the library, and extracts the header lines embedded in it. Unchanged files are left alone,
# so that nothing is recompiled.
cmake_minimum_required(VERSION 3.16)
get_filename_component(source ${CMAKE_CURRENT_LIST_DIR}/../include/coracle.h ABSOLUTE)
file(STRINGS ${built} lines REGEX "^#define CORACLE_")
if(NOT lines)
    message(FATAL_ERROR "${built} does not say what it was built with")
endif()
list(REMOVE_DUPLICATES lines)
list(JOIN lines "\n" text)
file(WRITE ${include_dir}/coracle_build.h.new
    "/* What libcoracle.a was built with. Do not change it here: build the library again. */\n${text}\n")
if(is_elf)
    include(${CMAKE_CURRENT_LIST_DIR}/private.cmake)
    make_private(${built} ${built}.private)
    set(built ${built}.private)
endif()
foreach(pair
    "${include_dir}/coracle_build.h.new>${include_dir}/coracle_build.h"
    "${source}>${include_dir}/coracle.h"
    "${built}>${library}")
    string(REPLACE ">" ";" pair "${pair}")
    list(GET pair 0 from)
    list(GET pair 1 to)
    execute_process(
        COMMAND ${CMAKE_COMMAND} -E copy_if_different ${from} ${to} RESULT_VARIABLE status)
    if(status)
        message(FATAL_ERROR "${to} cannot be written")
    endif()
endforeach()
