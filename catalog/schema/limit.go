package schema

import metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

// Options that limit the throughput of a whole table, in read and write capacity units per second.
const (
	OptionMaxRCUs = "max_rcu_per_second"
	OptionMaxWCUs = "max_wcu_per_second"
)

// IsLimit reports whether option is OptionMaxRCUs or OptionMaxWCUs.
func IsLimit(option string) bool { return option == OptionMaxRCUs || option == OptionMaxWCUs }

// HasLimit reports whether s has an option that limits throughput.
func HasLimit(s *metasrvpb.TableSchema) bool {
	return s.GetOptions()[OptionMaxRCUs] != "" || s.GetOptions()[OptionMaxWCUs] != ""
}
