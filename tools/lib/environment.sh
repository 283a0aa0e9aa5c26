# shellcheck shell=bash

# Unsets the variables that configure the programs, so that a test neither reaches the user's cluster nor gets its flags.
forget_user_settings() {
    unset "${!GOSSIP_@}" "${!SIM_@}"
}
