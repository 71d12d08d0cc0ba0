// Package configfile reads TOML configuration files whose keys are the flag names of a command. It
// also generates a template with the description and default of each flag.
//
// The caller defines the flags and the precedence of configuration sources.
package configfile
