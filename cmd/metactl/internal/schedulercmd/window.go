package schedulercmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func schedulerWindowCommand(env *ctl.Env) *cobra.Command {
	set := func(cmd *cobra.Command, change *metasrvpb.TimeWindows) error {
		return configureScheduler(cmd.Context(), env, &metasrvpb.ConfigureSchedulerRequest{
			Change: &metasrvpb.ConfigureSchedulerRequest_Windows{Windows: change},
		}, printSchedulerLimits)
	}
	add := &cobra.Command{
		Use: "add WINDOW", Args: usage.Args(cobra.RangeArgs(1, 2), "a time of the day, and perhaps days"),
		Short: "Allow changes in one more part of the day",
		Long: `Allows changes in one more part of the day. With at least one window, metasrv begins no change outside of the windows. Changes that
run at the end of a window go on.

Times are in UTC. If the end is not after the begin, the window ends on the next day. The days are those on which it begins.`,
		Example: "  metactl scheduler window add '22:00-06:00 mon-fri'\n  metactl scheduler window add 00:00-24:00 sat,sun",
		RunE: func(cmd *cobra.Command, args []string) error {
			window, err := parseWindow(strings.Join(args, " "))
			if err != nil {
				return err
			}
			return set(cmd, &metasrvpb.TimeWindows{Windows: []*metasrvpb.TimeWindow{window}, Add: true})
		},
	}
	clear := &cobra.Command{
		Use: "clear", Args: usage.NoArgs(), Short: "Remove all windows, so that changes begin at any time",
		Example: "  metactl scheduler window clear",
		RunE:    func(cmd *cobra.Command, _ []string) error { return set(cmd, &metasrvpb.TimeWindows{}) },
	}
	return usage.Group("window", "When metasrv may begin changes", add, clear)
}

// weekdays lists the day names, indexed by the numbers in TimeWindow.Weekdays.
var weekdays = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// parseWindow reads a time window such as "22:00-06:00 mon-fri".
func parseWindow(s string) (*metasrvpb.TimeWindow, error) {
	wrong := usage.Errorf("%q is not a time window, such as 22:00-06:00 or '22:00-06:00 mon-fri,sun'", s)
	fields := strings.Fields(strings.ToLower(s))
	if len(fields) == 0 || len(fields) > 2 {
		return nil, wrong
	}
	from, to, ok := strings.Cut(fields[0], "-")
	begin, beginErr := parseMinuteOfDay(from)
	end, endErr := parseMinuteOfDay(to)
	if !ok || beginErr != nil || endErr != nil || from == endOfDay {
		return nil, wrong
	}
	window := &metasrvpb.TimeWindow{BeginMinute: begin, EndMinute: end}
	if len(fields) == 1 {
		return window, nil
	}
	for part := range strings.SplitSeq(fields[1], ",") {
		first, last, isRange := strings.Cut(part, "-")
		if !isRange {
			last = first
		}
		day, until := slices.Index(weekdays, first), slices.Index(weekdays, last)
		if day < 0 || until < 0 {
			return nil, wrong
		}
		for ; ; day = (day + 1) % len(weekdays) {
			if n := uint32(day); !slices.Contains(window.Weekdays, n) {
				window.Weekdays = append(window.Weekdays, n)
			}
			if day == until {
				break
			}
		}
	}
	return window, nil
}

// endOfDay is accepted for midnight, but only as the end of a time window.
const endOfDay = "24:00"

// parseMinuteOfDay parses an HH:MM time as minutes since midnight.
func parseMinuteOfDay(s string) (uint32, error) {
	if s == endOfDay {
		return 0, nil
	}
	t, err := time.Parse("15:04", s)
	return uint32(t.Hour()*60 + t.Minute()), err
}

// windowText formats w, for example as "22:00-06:00 UTC sat,sun".
func windowText(w *metasrvpb.TimeWindow) string {
	s := fmt.Sprintf("%02d:%02d-%02d:%02d", w.BeginMinute/60, w.BeginMinute%60, w.EndMinute/60, w.EndMinute%60)
	var days []string
	for _, day := range w.Weekdays {
		days = append(days, weekdays[day%7])
	}
	if len(days) == 0 {
		return s + " UTC"
	}
	return s + " UTC " + strings.Join(days, ",")
}
