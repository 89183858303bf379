# For FetchContent and add_subdirectory: builds the C library with cargo, and defines the same
# targets as the installed package, logdrive::logdrive (shared) and logdrive::static.
cmake_minimum_required(VERSION 4.4)
project(logdrive C)

find_program(LOGDRIVE_CARGO cargo HINTS "$ENV{HOME}/.cargo/bin" REQUIRED)
set(LOGDRIVE_CARGO_PROFILE release CACHE STRING "Cargo profile: dev, release or dist")
set(LOGDRIVE_CARGO_FEATURES "" CACHE STRING "Additional cargo features, such as zookeeper")
set(LOGDRIVE_CARGO_TARGET "" CACHE STRING "Rust target triple, for cross-compiling")
set(LOGDRIVE_CARGO_TARGET_DIR "${PROJECT_BINARY_DIR}/cargo" CACHE PATH "Cargo's build directory")
option(LOGDRIVE_INSTALL "Install the shared library with the project that uses it" ON)

# The version in the soname.
file(STRINGS bindings/c/build.rs definition REGEX "^const SONAME_VERSION" LIMIT_COUNT 1)
string(REGEX MATCH "[0-9][0-9.]*" abi "${definition}")
if(APPLE)
  set(shared "${PROJECT_BINARY_DIR}/liblogdrive.${abi}.dylib")
else()
  set(shared "${PROJECT_BINARY_DIR}/liblogdrive.so.${abi}")
endif()
set(archive "${PROJECT_BINARY_DIR}/liblogdrive.a")

string(REGEX REPLACE "^dev$" debug profile_dir "${LOGDRIVE_CARGO_PROFILE}")
set(built "${LOGDRIVE_CARGO_TARGET_DIR}/${LOGDRIVE_CARGO_TARGET}/${profile_dir}/liblogdrive")
set(arguments "--profile=${LOGDRIVE_CARGO_PROFILE}" "--features=${LOGDRIVE_CARGO_FEATURES}")
if(LOGDRIVE_CARGO_TARGET)
  list(APPEND arguments "--target=${LOGDRIVE_CARGO_TARGET}")
endif()

set(cargo_archive "${PROJECT_BINARY_DIR}/liblogdrive-cargo.a")
add_custom_target(logdrive_cargo
  COMMAND "${LOGDRIVE_CARGO}" build --locked -p logdrive-c ${arguments} --target-dir "${LOGDRIVE_CARGO_TARGET_DIR}"
  COMMAND "${CMAKE_COMMAND}" -E copy_if_different "${built}${CMAKE_SHARED_LIBRARY_SUFFIX}" "${shared}"
  COMMAND "${CMAKE_COMMAND}" -E copy_if_different "${built}.a" "${cargo_archive}"
  BYPRODUCTS "${shared}" "${cargo_archive}"
  WORKING_DIRECTORY "${PROJECT_SOURCE_DIR}"
  USES_TERMINAL VERBATIM)

if(APPLE)
  set(localize "${CMAKE_COMMAND}" -E copy)
else()
  set(localize "${CMAKE_COMMAND}" -E env "LD=${CMAKE_LINKER}" "OBJCOPY=${CMAKE_OBJCOPY}" "AR=${CMAKE_AR}"
    "${PROJECT_SOURCE_DIR}/bindings/c/localize.sh")
endif()
add_custom_command(OUTPUT "${archive}"
  COMMAND ${localize} "${cargo_archive}" "${archive}"
  DEPENDS "${cargo_archive}"
  VERBATIM)
add_custom_target(logdrive_archive DEPENDS "${archive}")
add_dependencies(logdrive_archive logdrive_cargo)

add_library(logdrive::logdrive SHARED IMPORTED GLOBAL)
set_target_properties(logdrive::logdrive PROPERTIES IMPORTED_LOCATION "${shared}")

add_library(logdrive::static STATIC IMPORTED GLOBAL)
set_target_properties(logdrive::static PROPERTIES IMPORTED_LOCATION "${archive}")
target_link_libraries(logdrive::static INTERFACE pthread m ${CMAKE_DL_LIBS})
if(APPLE)
  target_link_libraries(logdrive::static INTERFACE iconv "-framework Security" "-framework CoreFoundation")
endif()

foreach(library logdrive::logdrive logdrive::static)
  target_include_directories(${library} INTERFACE "${PROJECT_SOURCE_DIR}/include")
endforeach()
add_dependencies(logdrive::logdrive logdrive_cargo)
add_dependencies(logdrive::static logdrive_archive)

if(LOGDRIVE_INSTALL)
  include(GNUInstallDirs)
  # The library is built only if a target links to it.
  install(PROGRAMS "${shared}" TYPE LIB OPTIONAL)
endif()
