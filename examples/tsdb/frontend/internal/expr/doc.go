// Package expr evaluates SQL expressions by MySQL's rules, or refuses them.
//
// Each function of go-mysql-server converts its arguments in its own way, and most of its wrong
// answers come from there. Here one mechanism converts the arguments of all functions. The table
// in functions.go then names a short replacement, or the engine's function where that is right.
//
// An expression belongs to one execution of a statement, and is not safe for concurrent use.
package expr
