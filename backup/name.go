package backup

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	namePrefix = "metasrv-"
	nameSuffix = ".snap"
	timeLayout = "20060102T150405Z"
)

// Name identifies a backup in its store. Several clusters can share a store, because the name has
// the id and the incarnation of the cluster.
type Name struct {
	ClusterID uint64
	// Incarnation changes with each restore or recovery of the cluster. It is 0 before the first.
	Incarnation uint64
	// Time is the start time of the backup in UTC, truncated to seconds.
	Time     time.Time
	Revision uint64
}

// String returns the name of the file, such as
// metasrv-4830896148323016013-20261221T092500Z-r57.snap. After a restore, the incarnation follows
// the revision, such as r57-i00000000000000ff.
func (n Name) String() string {
	return fmt.Sprintf("%s%d-%s-r%d%s%s", namePrefix, n.ClusterID, n.Time.UTC().Format(timeLayout), n.Revision, n.incarnationSuffix(), nameSuffix)
}

func (n Name) incarnationSuffix() string {
	if n.Incarnation == 0 {
		return ""
	}
	return fmt.Sprintf("-i%016x", n.Incarnation)
}

// tempName returns the file name that a writer uses until the backup is complete.
func (n Name) tempName(writer string) string {
	return fmt.Sprintf("%s%d%s-%s.part", namePrefix, n.ClusterID, n.incarnationSuffix(), writer)
}

// ParseName parses the file name of a backup. It returns false if file is not in the format of
// Name.String.
func ParseName(file string) (Name, bool) {
	parts := strings.Split(strings.TrimSuffix(strings.TrimPrefix(file, namePrefix), nameSuffix), "-")
	if len(parts) < 3 || len(parts) > 4 {
		return Name{}, false
	}
	cluster, err1 := strconv.ParseUint(parts[0], 10, 64)
	at, err2 := time.Parse(timeLayout, parts[1])
	revision, err3 := strconv.ParseUint(strings.TrimPrefix(parts[2], "r"), 10, 64)
	n := Name{ClusterID: cluster, Time: at, Revision: revision}
	var err4 error
	if len(parts) == 4 {
		n.Incarnation, err4 = strconv.ParseUint(strings.TrimPrefix(parts[3], "i"), 16, 64)
	}
	// Accept only the exact output of String, because retention may delete any file whose name
	// parses as a backup.
	return n, errors.Join(err1, err2, err3, err4) == nil && n.String() == file
}

// sameCluster reports whether two backups are of the same incarnation of the same cluster.
func (n Name) sameCluster(other Name) bool {
	return n.ClusterID == other.ClusterID && n.Incarnation == other.Incarnation
}

func (n Name) compare(other Name) int {
	if c := n.Time.Compare(other.Time); c != 0 {
		return c
	}
	return strings.Compare(n.String(), other.String())
}
