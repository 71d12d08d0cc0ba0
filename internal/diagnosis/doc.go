// Package diagnosis collects debug information about this process: its last log lines, its
// profiles, and facts about the machine. It includes no stored data.
package diagnosis
