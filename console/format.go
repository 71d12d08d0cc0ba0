package console

import (
	"cmp"
	"fmt"
	"html/template"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var templateFuncs = template.FuncMap{
	"annotate":   annotate,
	"bytes":      humanize.IBytes,
	"capitalize": capitalize,
	"clip":       clip,
	"count":      formatCount[uint64],
	"duration":   formatDuration,
	"labels":     formatLabels,
	"percent":    formatPercent,
	"plural":     formatCountOf[uint32],
	"rate":       formatRate,
	"region":     func(id uint64) metasrv.RegionID { return metasrv.RegionID(id) },
	"roundTrip":  formatRoundTrip,
	"shortName":  shortName,
	"tableHref":  tableHref,
	"time":       formatTime,
	"word":       word,
}

func formatCount[N int | uint32 | uint64](n N) string { return humanize.Comma(int64(n)) }

func formatCountOf[N int | uint32](n N, noun string) string {
	return formatCount(n) + " " + plural.Noun(n, noun)
}

func formatPercent(share float64) string { return fmt.Sprintf("%.0f\u00a0%%", 100*share) }

// formatRate returns a rate such as 7.5, 120 or 1.2k.
func formatRate(perSecond float64) string {
	switch {
	case perSecond >= 1000:
		value, prefix := humanize.ComputeSI(perSecond)
		return fmt.Sprintf("%.1f%s", value, prefix)
	case perSecond == 0 || perSecond >= 9.95:
		return fmt.Sprintf("%.0f", perSecond)
	case perSecond < 0.095: // a small load must not look like none
		return fmt.Sprintf("%.2f", max(perSecond, 0.01))
	}
	return fmt.Sprintf("%.1f", perSecond)
}

func formatDuration(ms uint64) string {
	switch seconds := ms / 1000; {
	case seconds < 120:
		return fmt.Sprintf("%d s", seconds)
	case seconds < 2*3600:
		return fmt.Sprintf("%d min", seconds/60)
	case seconds < 48*3600:
		return fmt.Sprintf("%d h", seconds/3600)
	default:
		return fmt.Sprintf("%d days", seconds/(24*3600))
	}
}

func formatRoundTrip(us uint64) string {
	return cmp.Or(strings.Replace(roundtrip.Format(us), "ms", "\u00a0ms", 1), "–")
}

func formatTime(unixMs int64) string {
	if unixMs == 0 {
		return "–"
	}
	return time.UnixMilli(unixMs).UTC().Format("2006-01-02 15:04:05 UTC")
}

func formatLabels(labels map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
	}
	return strings.Join(pairs, ", ")
}

// word returns an enum value without its prefix, such as "rolling back". The zero value is "".
func word(e protoreflect.Enum) string {
	if e.Number() == 0 {
		return ""
	}
	prefix := strings.TrimSuffix(string(e.Descriptor().Values().Get(0).Name()), "UNSPECIFIED")
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(fmt.Sprint(e), prefix), "_", " "))
}

// clip shortens text that users choose, so that it can't inflate a page.
func clip(maxBytes int, text string) string {
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}

func fullName(n *metasrvpb.TableName) string {
	return n.GetCatalogName() + "." + n.GetSchemaName() + "." + n.GetTableName()
}

// shortName omits the default catalog, and then the default schema.
func shortName(n *metasrvpb.TableName) string {
	name, isDefault := strings.CutPrefix(fullName(n), metasrv.DefaultCatalog+".")
	if isDefault {
		name = strings.TrimPrefix(name, metasrv.DefaultSchema+".")
	}
	return clip(80, name)
}

func tableHref(n *metasrvpb.TableName) string { return "tables/" + url.PathEscape(fullName(n)) }
