package configcmd

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const noQuota = "none"

// stateQuotaRequest is the clusterSetting.request of state-quota.
func stateQuotaRequest(value string) (*metasrvpb.ConfigureRequest, string, error) {
	value = strings.TrimSpace(value)
	if strings.EqualFold(value, noQuota) || strings.EqualFold(value, "off") {
		value = "0"
	}
	bytes, err := humanize.ParseBytes(value)
	// The parser ignores commas, so 1,5GiB would be 15 GiB. It also rounds 0.5 down to no quota.
	if err != nil || strings.Contains(value, ",") || bytes == 0 && strings.ContainsAny(value, "123456789") {
		return nil, "", usage.Errorf("%q is not a size, such as 512MiB or 1.5GiB, or none", value)
	}
	shown := noQuota
	if bytes > 0 {
		shown = humanize.IBytes(bytes)
	}
	return &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_StateQuotaBytes{StateQuotaBytes: bytes}}, shown, nil
}

// describeStateQuota returns the quota, and how much of it is used.
func describeStateQuota(resp *metasrvpb.GetConfigResponse) string {
	quota := resp.GetConfig().GetStateQuotaBytes()
	if quota == 0 {
		return noQuota
	}
	return fmt.Sprintf("%s (%s used)", humanize.IBytes(quota), humanize.IBytes(resp.GetStateBytes()))
}
