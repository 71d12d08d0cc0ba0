package backuplog

import (
	"slices"
	"testing"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

func TestUsualInterval(t *testing.T) {
	const s, m, h, day = time.Second, time.Minute, time.Hour, 24 * time.Hour
	for name, test := range map[string]struct {
		gaps []time.Duration
		want time.Duration
	}{
		"one backup":                  {nil, 0},
		"two backups":                 {[]time.Duration{day}, 0},
		"three nightly backups":       {[]time.Duration{day, day}, day},
		"varying durations":           {[]time.Duration{57 * m, 63 * m, h}, h},
		"a few by hand":               {[]time.Duration{10 * s, 30 * s, 31 * s, 5 * m}, 0},
		"without a pause":             {[]time.Duration{s / 5, s / 5}, 0},
		"by hand now and then":        {[]time.Duration{day, 9 * day, 3 * h, 30 * day}, 0},
		"every minute":                {slices.Repeat([]time.Duration{m}, 2), m},
		"nightly, and many by hand":   {[]time.Duration{day, day, 10 * h, m, m, m, m, m, m, 14 * h}, day},
		"nightly, with one outage":    {[]time.Duration{day, 9 * day, day, day}, day},
		"on working days":             {[]time.Duration{day, 3 * day, day, day, day, day, 3 * day, day}, 3 * day},
		"a leader with a wrong clock": {[]time.Duration{day, -5 * day, day}, day},
	} {
		now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		record := &storagepb.TableBackupsRecord{}
		for _, gap := range test.gaps {
			record.EarlierCompleteMs = completeTimes(record)
			record.LastCompleteMs = now.UnixMilli()
			now = now.Add(gap)
		}
		if got := UsualInterval(record, now); got != test.want {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
	}
}
