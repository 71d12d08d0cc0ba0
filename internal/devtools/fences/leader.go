package main

import "strings"

// leaderRules is the folder of the rules of a region leader.
const leaderRules = "client/datanode/internal/leader/"

// withLeaderSchedules repeats each check in leaderRules for the random schedules of that package.
func withLeaderSchedules(checks []safetyCheck) []safetyCheck {
	for _, f := range checks {
		if strings.HasPrefix(f.file, leaderRules) {
			f.pkg, f.test = "./"+leaderRules, "TestRandomSchedules"
			checks = append(checks, f)
		}
	}
	return checks
}
