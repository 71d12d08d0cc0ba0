package health

import (
	"fmt"

	"github.com/metasrv/metasrv"
)

// RetainedTablesRestored describes dropped tables from a backup, which metasrv never purges by
// itself. example is one of them.
func RetainedTablesRestored(tables uint64, example metasrv.TableID) Problem {
	return Problem{
		fmt.Sprintf("the restored state has %s that may have been undropped later, so metasrv keeps the rows", plural(tables, "dropped table")),
		fmt.Sprintf("List them: metactl table list --dropped. To use one: metactl table undrop --id %d. To delete it: metactl table purge --id %d", example, example),
	}
}
