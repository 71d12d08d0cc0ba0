package memberid

import "regexp"

// chartAddr matches NAME-ORDINAL.NAME-members.NAMESPACE.svc:PORT.
var chartAddr = regexp.MustCompile(`^([a-z0-9-]+)-\d+\.([a-z0-9-]+)-members\.[a-z0-9-]+\.svc:\d+$`)

// IsChartAddr reports whether raftAddr has the form that the Helm chart gives its members.
func IsChartAddr(raftAddr string) bool {
	m := chartAddr.FindStringSubmatch(raftAddr)
	return m != nil && m[1] == m[2]
}
