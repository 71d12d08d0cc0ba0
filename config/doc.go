// Package config stores the cluster-wide settings in one replicated record and applies the commands
// that change it. Other packages act on the settings.
package config
