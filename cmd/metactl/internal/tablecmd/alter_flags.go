package tablecmd

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const columnTypes = "bool, int64, uint64, float64, string, bytes or timestamp"

// sqlTypes maps common SQL types to the column types that hold their values.
var sqlTypes = map[string]string{
	"BOOLEAN": "BOOL", "INT": "INT64", "INTEGER": "INT64", "BIGINT": "INT64", "BIGINT UNSIGNED": "UINT64", "FLOAT": "FLOAT64", "DOUBLE": "FLOAT64",
	"TEXT": "STRING", "VARCHAR": "STRING", "BLOB": "BYTES", "VARBINARY": "BYTES", "DATETIME": "TIMESTAMP",
}

// addChangeFlags adds flags that append to req.Changes, in the order of the command line.
func addChangeFlags(cmd *cobra.Command, req *metasrvpb.ChangeTableRequest) {
	add := func(flag, help string, parse func(string) (*metasrvpb.TableChange, error)) {
		cmd.Flags().Func(flag, help, func(value string) error {
			change, err := parse(value)
			if err == nil {
				req.Changes = append(req.Changes, change)
			}
			return err
		})
	}
	single := func(flag, help string, change func(string) *metasrvpb.TableChange) {
		add(flag, help, func(value string) (*metasrvpb.TableChange, error) { return change(value), nil })
	}
	pair := func(flag, form, help string, parse func(left, right string) (*metasrvpb.TableChange, error)) {
		add(flag, "`"+form+"` "+help, func(value string) (*metasrvpb.TableChange, error) {
			left, right, ok := strings.Cut(value, "=")
			if !ok {
				return nil, usage.Errorf("write %s", form)
			}
			return parse(left, right)
		})
	}
	pair("add-column", "NAME=TYPE", "add a nullable column: "+columnTypes, parseNewColumn)
	add("add-key-column", "`NAME` extend the primary key by a string, which is empty in the stored rows", parseKeyColumn)
	single("drop-column", "`NAME` drop a column with its values", schema.DropColumn)
	pair("rename-column", "OLD=NEW", "rename a column", func(from, to string) (*metasrvpb.TableChange, error) { return schema.RenameColumn(from, to), nil })
	single("rename", "`NAME` rename the table within its schema", schema.RenameTable)
	pair("set", "KEY=VALUE", "set an option", parseTableOption)
	single("ttl", "`DURATION` short for --set ttl=DURATION, such as 30d for 30 days or 90m for 90 minutes", func(ttl string) *metasrvpb.TableChange {
		return schema.SetOption(schema.OptionTTL, ttl)
	})
	add("unset", "`KEY` remove an option", func(key string) (*metasrvpb.TableChange, error) {
		if isMinInSyncKey(key) {
			return schema.SetMinInSync(0), nil
		}
		return schema.UnsetOption(key), nil
	})
	add("min-in-sync-replicas", "`N` in-sync replicas that a write needs, or \"default\" for the cluster's setting", parseMinInSyncChange)
}

func parseColumnType(name string) metasrvpb.DataType {
	name = strings.ToUpper(name)
	return metasrvpb.DataType(metasrvpb.DataType_value["DATA_TYPE_"+cmp.Or(sqlTypes[name], name)])
}

func parseNewColumn(name, kind string) (*metasrvpb.TableChange, error) {
	column := &metasrvpb.Column{Name: name, Type: parseColumnType(kind), Nullable: true}
	if column.Type == metasrvpb.DataType_DATA_TYPE_UNSPECIFIED {
		return nil, usage.Errorf("the type must be %s", columnTypes)
	}
	return schema.AddColumn(column), nil
}

func parseKeyColumn(text string) (*metasrvpb.TableChange, error) {
	name, kind, typed := strings.Cut(text, "=")
	if typed && parseColumnType(kind) != metasrvpb.DataType_DATA_TYPE_STRING {
		return nil, usage.Errorf("a new key column must be a string. Write NAME or NAME=string")
	}
	return schema.EnsureKeyColumn(name), nil
}

// limitSpellings matches the names of limits, also with usual mistakes. Group 1 is the unit.
var limitSpellings = regexp.MustCompile(`^max[-_]([rw]cu)s?[-_]per[-_]sec(?:ond)?$`)

// parseTableOption refuses keys that look like a setting of metasrv, but would have no effect.
func parseTableOption(key, value string) (*metasrvpb.TableChange, error) {
	if isMinInSyncKey(key) {
		return parseMinInSyncChange(value)
	}
	switch meant := limitSpellings.ReplaceAllString(strings.ToLower(strings.TrimSpace(key)), "max_${1}_per_second"); {
	case meant == "replicas":
		return nil, usage.Errorf("replicas is not an option. Use: metactl table set-replicas NAME %s", shell.Arg(value))
	case meant != key && catalog.FindOption(meant).Name != "":
		return nil, usage.Errorf("option %q would have no effect. Write --set %s", key, shell.Quote(meant+"="+value))
	}
	return schema.SetOption(key, value), nil
}

// isMinInSyncKey accepts all usual spellings, such as Kafka's min.insync.replicas.
func isMinInSyncKey(key string) bool {
	return strings.EqualFold(strings.NewReplacer("_", "", "-", "", ".", "", " ", "").Replace(key), "mininsyncreplicas")
}

func parseMinInSyncChange(value string) (*metasrvpb.TableChange, error) {
	if value == "default" {
		return schema.SetMinInSync(0), nil
	}
	n, err := parse.MinInSync(value)
	return schema.SetMinInSync(n), err
}
