// Package load stores a region's load history in 298 bytes, and forecasts its load.
//
// A History keeps 48 samples from the last four days, an hourly profile of the day, and the current
// load. It blends a seasonal forecast, based on the profile, with a flat forecast, based on the
// mean. Both are backtested 1, 6 and 24 hours ahead, and the more accurate one gets more weight.
//
// The package reads no clock and is unaware of nodes. Times are in Unix seconds, and loads in
// capacity units per second.
package load
