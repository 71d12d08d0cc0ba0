// Package groups decides which node of a group becomes its writer, and when the writer gets a
// lease. It proposes no commands.
package groups
