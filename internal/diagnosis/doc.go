// Package diagnosis collects debug information about this process: recent log lines, profiles, and
// system information. It includes no stored data.
package diagnosis
