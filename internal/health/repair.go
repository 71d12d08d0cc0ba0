package health

import (
	"fmt"
	"math"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// withRepair adds a step that says when the repair begins and ends, or what stops it. r may be nil.
func (p Problem) withRepair(r *metasrvpb.RepairProgress) Problem {
	switch {
	case r == nil:
		return p
	case r.ObstacleCommand != "":
		return p.inspect("No repair starts, because "+r.Obstacle+". To change that", r.ObstacleCommand)
	case r.Obstacle != "":
		return p.advise("The repair needs another datanode, or more capacity, for " + r.Obstacle)
	}
	work, duration := plural.Count(r.Replicas, "replica"), roughDuration(r.DurationMs)
	if r.Bytes >= 1e8 {
		work += fmt.Sprintf(" (%.1f GB)", float64(r.Bytes)/1e9)
	}
	if r.AssumedBytesPerSecond > 0 && r.DurationMs >= uint64(time.Minute.Milliseconds()) {
		duration += fmt.Sprintf(", if each datanode copies %d MB/s", r.AssumedBytesPerSecond/1e6)
	}
	if r.BeginsInMs > 0 && r.Running == 0 {
		return p.advise(fmt.Sprintf("The repair of %s begins by itself in %s, and will take %s", work, roughDuration(r.BeginsInMs), duration))
	}
	return p.advise(fmt.Sprintf("The repair is under way, has %s left, and will end in %s", work, duration))
}

// roughDuration formats an estimate.
func roughDuration(ms uint64) string {
	switch d := time.Duration(ms) * time.Millisecond; {
	case d < time.Minute:
		return "less than a minute"
	case d < 3*time.Hour:
		return "about " + plural.Count(uint64(math.Round(d.Minutes())), "minute")
	default:
		return "about " + plural.Count(uint64(math.Round(d.Hours())), "hour")
	}
}

// DrainBlocked describes a running drain whose replicas the other datanodes can't take.
func DrainBlocked(node metasrv.NodeID, obstacle string) Problem {
	return rowOf("blocked_drain").problem("the drain of node %d can't finish, and the node gets no new replicas meanwhile: %s", node, obstacle).
		about(nodeSubject(node)).
		run("Start another datanode, or end the drain", fmt.Sprintf("metactl node undrain %d", node))
}

// ZoneLossStopsFailover describes a zone with more datanodes than may fail at once.
func ZoneLossStopsFailover(zone string, nodes, all int, maxPercent uint32) Problem {
	return rowOf("critical_zone").problem("the loss of zone %q would stop failover, because it has %d of %d datanodes, and max-failed-percent is %d",
		zone, nodes, all, maxPercent).
		run("Add datanodes to other zones, or let one whole zone fail over", cmdZoneFailover)
}

// MinInSyncNotApplied describes tables that can't get the cluster's minimum of in-sync replicas.
func MinInSyncNotApplied(tables uint64, minimum uint32, first metasrv.TableName, reason string) Problem {
	return rowOf("min_in_sync_pending").problem("the minimum of %d in-sync replicas doesn't apply to %s yet: %s",
		minimum, plural.Count(tables, "table"), reason).
		suchAs(subject{subjectTable, first.String()}).
		run("It applies by itself once that is fixed. To exempt the table", "metactl table alter "+shell.Arg(first.String(), "--min-in-sync-replicas 1"))
}

// NoSpareReplica describes tables that have no more replicas than the cluster's minimum.
func NoSpareReplica(tables uint64, minimum uint32, first metasrv.TableName) Problem {
	return rowOf("no_spare_replica").problem("writes to %s need all replicas, so they stop whenever a datanode does", plural.Count(tables, "table")).
		suchAs(subject{subjectTable, first.String()}).
		run("Add replicas", fmt.Sprintf("metactl table set-replicas %s %d", shell.Arg(first.String()), minimum+1)).
		inspect("Or accept writes with fewer copies", fmt.Sprintf("metactl config set min-in-sync-replicas %d", min(2, minimum-1)))
}

// TablesShortOfReplicas describes tables that got fewer replicas than usual, and could have more
// now. names has the first of them, and usual is the number for the first table.
func TablesShortOfReplicas(tables uint64, names []metasrv.TableName, usual uint32) Problem {
	var texts []string
	for _, name := range names {
		texts = append(texts, name.String())
	}
	setReplicas := "metactl table set-replicas " + shell.Arg(texts[0])
	return rowOf("few_replicas").problem("%s got fewer replicas than usual for lack of datanodes, and can have more now", nameAll("table", texts, tables)).
		suchAs(subjects(subjectTable, texts)...).
		run("Add replicas, table by table", fmt.Sprint(setReplicas, " ", usual)).
		inspect("Or confirm the current number", fmt.Sprint(setReplicas, " ", usual-1))
}
