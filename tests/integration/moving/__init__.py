"""Moving tables in and out, in this process: endpoints, the follower, the comparison and the switch."""
