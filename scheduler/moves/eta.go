package moves

import "sync"

// maxCachedETAs limits the number of cached completion estimates. An estimate is created only when
// a client queries a procedure.
const maxCachedETAs = 1000

// etaEstimator estimates when procedures will finish, by extrapolating their speed so far. An
// estimate is updated only when its procedure makes progress. An overdue estimate is reported as
// unknown.
type etaEstimator struct {
	mu          sync.Mutex
	byProcedure map[uint64]stepEstimate
}

// stepEstimate is the completion estimate for one procedure step. done is the amount of work
// finished at the time of the estimate. end is the step's expected total duration in ms.
type stepEstimate struct{ step, done, end uint64 }

// timeLeft estimates the remaining milliseconds of a procedure step, plus extraMs. done and left
// are amounts of work, and age is the step's elapsed milliseconds. It returns 0 if there is no
// estimate.
func (f *etaEstimator) timeLeft(procedure, step, done, left, age, extraMs uint64) uint64 {
	if done == 0 {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	known, is := f.byProcedure[procedure]
	if !is || known.step != step || done > known.done {
		if f.byProcedure == nil || len(f.byProcedure) >= maxCachedETAs {
			f.byProcedure = map[uint64]stepEstimate{}
		}
		known = stepEstimate{step, done, age + age*left/done + extraMs}
		f.byProcedure[procedure] = known
	}
	return remainingMs(known.end, age)
}

// remainingMs returns end - age, or 0 if age exceeds end.
func remainingMs(end, age uint64) uint64 { return end - min(end, age) }
