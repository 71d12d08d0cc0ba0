// Package admin implements the gRPC services for operators: Auth, Audit and Maintenance.
package admin
