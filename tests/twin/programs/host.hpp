// What the parts of the C++ host share.
#ifndef TWIN_HOST_HPP
#define TWIN_HOST_HPP

#include <string>

constexpr int round_lines = 5;

std::string planned(const std::string &name);
void note_ending();
// Logs one line of the round.
void log_line(const std::string &source, int number);

// Installs the action in the variable TWIN_`moment`, which is BEFORE or AFTER.
void install_signal_action(const std::string &moment);
void cause_signals();

#endif
