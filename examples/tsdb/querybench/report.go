package main

import (
	"errors"
	"fmt"
)

const tableHeading = "| query | rows: table; answer | MariaDB | pushdown | all processes of tsdb | frontend | bytes to the frontend |\n" +
	"|---|---|---|---|---|---|---|\n"

// tableRows returns the rows for docs/performance.md.
func (r result) tableRows(q query) string {
	cells := func(u usage) string {
		return fmt.Sprintf("%d ms | %d ms, %.1f %% | %d kB",
			u.cpu.Milliseconds(), u.frontendCPU.Milliseconds(), 100*u.frontendCPU.Seconds()/u.cpu.Seconds(), u.received/1000)
	}
	return fmt.Sprintf("| %s | %d; %d | %d ms | ON | %s |\n| | | | OFF | %s |\n",
		q.name, q.table.rows, r.answerRows, r.mariadb.cpu.Milliseconds(), cells(r.on), cells(r.off))
}

// checkTargets checks the results of one query over many and over few rows, in the same groups.
func checkTargets(many, few result) error {
	var errs []error
	if many.on.cpu > 3*many.mariadb.cpu {
		errs = append(errs, errors.New("tsdb takes more than 3 times MariaDB's CPU time"))
	}
	if many.on.frontendCPU >= many.on.cpu/10 {
		errs = append(errs, errors.New("the frontend takes a tenth of tsdb's CPU time, or more"))
	}
	if many.on.received > few.on.received*11/10 {
		errs = append(errs, errors.New("the frontend receives over 10 % more bytes for more rows in the same groups"))
	}
	return errors.Join(errs...)
}
