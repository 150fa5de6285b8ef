#!/bin/sh
# Entry point of the JVM base image, which some users call by name. There is no Java trust store to set up.
exec "$@"
