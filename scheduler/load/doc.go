// Package load remembers the load of each region in 298 bytes, and forecasts it.
//
// A History keeps 48 observations of the last four days, a profile of the day, and the current
// load. It forecasts with the profile and without, and remembers how wrong both forecasts were 1, 6
// and 24 hours ahead. The better one counts more.
//
// The package knows neither clocks nor nodes. Times are in Unix seconds, and loads in capacity
// units per second.
package load
