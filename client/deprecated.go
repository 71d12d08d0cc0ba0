package client

// Office is the former name of Leadership.
//
// Deprecated: Use Leadership.
type Office = Leadership
