package moves

import "sync"

// maxForecasts limits the number of cached completion estimates. An estimate is created only when a
// client queries a procedure.
const maxForecasts = 1000

// forecasts estimates when procedures will finish, by extrapolating their speed so far. An estimate
// is updated only when its procedure makes progress. An overdue estimate is reported as unknown.
type forecasts struct {
	mu          sync.Mutex
	byProcedure map[uint64]forecast
}

// forecast is the completion estimate for one procedure step. done is the work finished when it was
// made, and end is the step's expected total duration in ms.
type forecast struct{ step, done, end uint64 }

// timeLeft estimates the remaining milliseconds of a procedure step, plus extraMs. done and left
// are amounts of work, and age is the step's elapsed milliseconds. It returns 0 if there is no
// estimate.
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

// remaining returns end - age, or 0 if age exceeds end.
func remaining(end, age uint64) uint64 { return end - min(end, age) }
