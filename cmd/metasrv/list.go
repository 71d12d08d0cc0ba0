package main

import "strings"

// commaListFlag is a flag value for a comma-separated list.
type commaListFlag []string

// Set replaces the list with the comma-separated items of s.
func (l *commaListFlag) Set(s string) error {
	*l = nil
	if strings.TrimSpace(s) != "" {
		*l = strings.Split(s, ",")
	}
	return nil
}

// String returns the list with commas.
func (l *commaListFlag) String() string { return strings.Join(*l, ",") }

// Type returns the name of the flag's type.
func (*commaListFlag) Type() string { return "list" }

// Append adds an item.
func (l *commaListFlag) Append(item string) error { //nolint:unparam // pflag.SliceValue has an error
	*l = append(*l, item)
	return nil
}

// Replace sets all items.
func (l *commaListFlag) Replace(items []string) error {
	*l = items
	return nil
}

// GetSlice returns the items.
func (l *commaListFlag) GetSlice() []string { return *l }

// repeatableListFlag is a commaListFlag whose flag may be repeated. It ignores spaces around the
// names.
type repeatableListFlag struct{ *commaListFlag }

// Set appends the comma-separated names in s.
func (l repeatableListFlag) Set(s string) error {
	for name := range strings.SplitSeq(s, ",") {
		if name = strings.TrimSpace(name); name != "" {
			*l.commaListFlag = append(*l.commaListFlag, name)
		}
	}
	return nil
}
