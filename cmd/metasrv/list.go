package main

import "strings"

// commaList is a flag value for a comma-separated list.
type commaList []string

// Set replaces the list with the comma-separated items of s.
func (l *commaList) Set(s string) error {
	*l = nil
	if strings.TrimSpace(s) != "" {
		*l = strings.Split(s, ",")
	}
	return nil
}

// String returns the list with commas.
func (l *commaList) String() string { return strings.Join(*l, ",") }

// Type returns the name of the flag's type.
func (*commaList) Type() string { return "list" }

// Append adds an item.
func (l *commaList) Append(item string) error { //nolint:unparam // pflag.SliceValue has an error
	*l = append(*l, item)
	return nil
}

// Replace sets all items.
func (l *commaList) Replace(items []string) error {
	*l = items
	return nil
}

// GetSlice returns the items.
func (l *commaList) GetSlice() []string { return *l }

// nameList is a commaList whose flag may be repeated. It ignores spaces around the names.
type nameList struct{ *commaList }

// Set appends the comma-separated names in s.
func (l nameList) Set(s string) error {
	for name := range strings.SplitSeq(s, ",") {
		if name = strings.TrimSpace(name); name != "" {
			*l.commaList = append(*l.commaList, name)
		}
	}
	return nil
}
