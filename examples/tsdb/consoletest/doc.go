// Package consoletest tests the web console of metasrv in headless Chromium, on a whole database
// whose parts run as processes. CHROMIUM names the browser if it is not in PATH.
package consoletest
