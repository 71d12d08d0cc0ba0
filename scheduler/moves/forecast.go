package moves

import "sync"

// maxForecasts limits the number of procedures with a forecast. Only procedures that clients ask
// for have one.
const maxForecasts = 1000

// forecasts estimates when procedures will end, from their speed at the latest progress. Without
// progress, the expected time of the end stays the same. Once it has passed, the end is unknown.
type forecasts struct {
	mu          sync.Mutex
	byProcedure map[uint64]forecast
}

// forecast has the step and the amount of finished work at the latest progress. end is the expected
// duration of the step, in ms.
type forecast struct{ step, done, end uint64 }

// timeLeft estimates the ms until a step of a procedure ends, and adds extraMs. age is the time
// since the step began. It returns 0 if there is no estimate.
func (f *forecasts) timeLeft(procedure, step, done, left, age, extraMs uint64) uint64 {
	if done == 0 {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	known, is := f.byProcedure[procedure]
	if !is || known.step != step || done > known.done {
		if f.byProcedure == nil || len(f.byProcedure) >= maxForecasts {
			f.byProcedure = map[uint64]forecast{}
		}
		known = forecast{step, done, age + age*left/done + extraMs}
		f.byProcedure[procedure] = known
	}
	return remaining(known.end, age)
}

// remaining returns the time from age to end, or 0 if end has passed.
func remaining(end, age uint64) uint64 { return end - min(end, age) }
