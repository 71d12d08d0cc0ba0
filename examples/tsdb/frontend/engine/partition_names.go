package engine

import (
	"fmt"
	"strings"
)

// optionPartitionNames is the schema option that holds the comma-separated names of RANGE
// partitions. A long list continues in partition_names.2, partition_names.3 and so on.
const optionPartitionNames = "partition_names"

// maxOptionBytes is metasrv's size limit for the value of a schema option.
const maxOptionBytes = 4096

func partitionNamesOption(i int) string {
	if i == 0 {
		return optionPartitionNames
	}
	return fmt.Sprintf("%s.%d", optionPartitionNames, i+1)
}

// storePartitionNames stores names in options, split across as many entries as the size limit
// requires.
func storePartitionNames(options map[string]string, names []string) {
	text, n := "", 0
	for _, name := range names {
		if text != "" && len(text)+1+len(name) > maxOptionBytes {
			options[partitionNamesOption(n)] = text
			text, n = "", n+1
		}
		text = strings.TrimPrefix(text+","+name, ",")
	}
	if text != "" {
		options[partitionNamesOption(n)] = text
	}
}

// partitionNames returns the names that storePartitionNames has stored.
func partitionNames(options map[string]string) []string {
	var names []string
	for i := 0; options[partitionNamesOption(i)] != ""; i++ {
		names = append(names, strings.Split(options[partitionNamesOption(i)], ",")...)
	}
	return names
}
