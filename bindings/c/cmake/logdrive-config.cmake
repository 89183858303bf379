# find_package(logdrive) gives logdrive::logdrive, the shared library, and logdrive::static, the
# archive. Without a shared library, both are the archive.
#
# Paths are relative to this file, so the installation may be moved. find_path and file(GLOB) would
# apply the sysroot, cache their result or read the prefix as a pattern.

# Unlike cmake_minimum_required, this changes nothing in the project that finds the package.
cmake_policy(VERSION 4.4)

if(TARGET logdrive::logdrive)
  return()
endif()
get_filename_component(_logdrive_prefix "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)

# install.sh uses lib; cargo-c uses the distribution's directory.
foreach(_logdrive_dir lib "lib/${CMAKE_LIBRARY_ARCHITECTURE}" lib64 lib32)
  set(_logdrive_library "${_logdrive_prefix}/${_logdrive_dir}/liblogdrive")
  if(EXISTS "${_logdrive_library}.so" OR EXISTS "${_logdrive_library}.a")
    break()
  endif()
  unset(_logdrive_library)
endforeach()
if(NOT DEFINED _logdrive_library OR NOT EXISTS "${_logdrive_prefix}/include/logdrive.h")
  set(logdrive_FOUND FALSE)
  set(logdrive_NOT_FOUND_MESSAGE "no logdrive.h or liblogdrive below ${_logdrive_prefix}")
  return()
endif()

set(_logdrive_archives logdrive::static)
if(EXISTS "${_logdrive_library}.so")
  add_library(logdrive::logdrive SHARED IMPORTED)
  set_target_properties(logdrive::logdrive PROPERTIES
    IMPORTED_LOCATION "${_logdrive_library}.so"
    INTERFACE_INCLUDE_DIRECTORIES "${_logdrive_prefix}/include")
else()
  list(APPEND _logdrive_archives logdrive::logdrive)
endif()
if(EXISTS "${_logdrive_library}.a")
  find_package(Threads REQUIRED)
  foreach(_logdrive_target IN LISTS _logdrive_archives)
    add_library(${_logdrive_target} STATIC IMPORTED)
    set_target_properties(${_logdrive_target} PROPERTIES
      IMPORTED_LOCATION "${_logdrive_library}.a"
      INTERFACE_INCLUDE_DIRECTORIES "${_logdrive_prefix}/include"
      INTERFACE_LINK_LIBRARIES "Threads::Threads;${CMAKE_DL_LIBS};m")
  endforeach()
endif()
