package main

import (
	"errors"
	"fmt"
)

const tableHeading = "| query | rows: table; answer | MariaDB | pushdown | all processes of tsdb | frontend | bytes to the frontend |\n" +
	"|---|---|---|---|---|---|---|\n"

// tableRows returns the results as rows of a Markdown table.
func (r result) tableRows(q query) string {
	cells := func(u usage) string {
		return fmt.Sprintf("%.1f ms | %.1f ms, %.1f %% | %d kB",
			1000*u.cpu.Seconds(), 1000*u.frontendCPU.Seconds(), 100*u.frontendCPU.Seconds()/u.cpu.Seconds(), u.received/1000)
	}
	rows := fmt.Sprintf("| %s | %d; %d | %.1f ms | ON | %s |\n", q.name, q.table.rows, r.answerRows, 1000*r.mariadb.cpu.Seconds(), cells(r.on))
	if !q.needsPushdown {
		rows += fmt.Sprintf("| | | | OFF | %s |\n", cells(r.off))
	}
	return rows
}

// checkLatestTargets checks the results for the latest rows of long and of short series.
func checkLatestTargets(long, short result) error {
	switch {
	case long.on.cpu > 10*long.mariadb.cpu:
		return errors.New("the latest rows take more than 10 times MariaDB's CPU time")
	case long.on.cpu > short.on.cpu*3/2:
		return errors.New("the latest rows take over 50 % more CPU time for longer series")
	}
	return nil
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
