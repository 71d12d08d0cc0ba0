//go:build codecbench

// Codecbench measures what each hand-written codec saves, as a share of the CPU time of a whole
// request. It needs generated code, so start it with "make bench-codecs". It runs on Linux.
package main

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"time"
)

func main() {
	rounds := flag.Int("rounds", 5, "number of measurements of each value")
	memberDir := flag.String("member", "", "run as the measured member, with this data folder")
	flag.Parse()
	if *memberDir != "" {
		runMember(*memberDir)
		return
	}
	// The collector should run about as rarely as in a member.
	ballast := make([]byte, 32<<20)
	defer runtime.KeepAlive(ballast)

	codecs := slices.Concat(putCodecs(), tableCodecs())
	requests, times := map[string]samples{}, make([][3]samples, len(codecs))
	for range *rounds {
		measureRequests(requests)
		for i, c := range codecs {
			for j, f := range []func(){c.hand, c.vt, c.plain} {
				times[i][j] = append(times[i][j], measure(f)/float64(c.batch))
			}
		}
	}
	fmt.Println("| request | whole | codec | hand-written | vtprotobuf | proto | gain over vtprotobuf | gain over proto |")
	fmt.Println("|---|---|---|---|---|---|---|---|")
	for i, c := range codecs {
		t, request := times[i], requests[c.request]
		gain := func(other samples) float64 { return 100 * (other.median() - t[0].median()) / request.median() }
		fmt.Printf("| %s | %v | %s | %v | %v | %v | %.1f %% | %.1f %% |\n",
			c.request, request, c.name, t[0], t[1], t[2], gain(t[1]), gain(t[2]))
	}
}

// measure returns the CPU time of one call of f in µs, including garbage collection.
func measure(f func()) float64 {
	start, calls := cpuTime(), 0
	for cpuTime()-start < 100*time.Millisecond {
		for range 1 + calls/8 {
			f()
			calls++
		}
	}
	return float64((cpuTime() - start).Microseconds()) / float64(calls)
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// samples has one CPU time in µs for each round.
type samples []float64

func (s samples) median() float64 { return slices.Sorted(slices.Values(s))[len(s)/2] }

// String returns the median, and half of the range as a share of the median.
func (s samples) String() string {
	return fmt.Sprintf("%.2f ±%.0f%%", s.median(), 50*(slices.Max(s)-slices.Min(s))/s.median())
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
