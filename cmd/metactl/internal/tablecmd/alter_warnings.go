package tablecmd

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// unknownUnsetKeys returns the options that req removes, but that neither the table has nor req
// sets. It returns nil if the table can't be read.
func unknownUnsetKeys(ctx context.Context, c *client.Client, req *metasrvpb.ChangeTableRequest) (keys []string) {
	seen := map[string]bool{}
	for _, change := range req.Changes {
		if set := change.GetSetOption(); set != nil {
			seen[set.Key] = true
		}
	}
	for _, change := range req.Changes {
		if unset := change.GetUnsetOption(); unset != nil && !seen[unset.Key] {
			seen[unset.Key] = true
			keys = append(keys, unset.Key)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	resp, err := c.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: req.TableName})
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(keys, func(key string) bool {
		_, exists := resp.GetTable().GetSchema().GetOptions()[key]
		return exists
	})
}

// unsetWarnings returns a warning for each unknown key. It omits values, which may be secrets.
func unsetWarnings(unknown []string, t *metasrvpb.Table) (warnings []string) {
	existing := "It has no options"
	if options := t.GetSchema().GetOptions(); len(options) > 0 {
		existing = "Its options are: " + strings.Join(slices.Sorted(maps.Keys(options)), ", ")
	}
	for _, key := range unknown {
		warnings = append(warnings, fmt.Sprintf("table %s has no option %q. %s", describe.TableName(t.GetTableName()), key, existing))
	}
	return warnings
}

var capacityUnitWord = regexp.MustCompile(`(?i)(\b|_|max)[rw]cus?(\b|_|per)`)

// setWarnings returns a warning for each new option that names a capacity unit, but has no effect.
func setWarnings(changes []*metasrvpb.TableChange) (warnings []string) {
	var known []string
	for o := range catalog.KnownOptions() {
		if capacityUnitWord.MatchString(o.Name) {
			known = append(known, o.Name)
		}
	}
	for _, change := range changes {
		if key := change.GetSetOption().GetKey(); capacityUnitWord.MatchString(key) && !slices.Contains(known, key) {
			warnings = append(warnings, fmt.Sprintf("option %q neither limits nor reserves throughput. "+
				"Use %s or %s", key, strings.Join(known[:len(known)-1], ", "), known[len(known)-1]))
		}
	}
	return warnings
}
