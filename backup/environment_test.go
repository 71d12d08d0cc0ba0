package backup

import (
	"os"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
)

// wantError checks that err has a text and no secret. An empty text stands for no error.
func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")) {
		t.Errorf("got %v, want %q and no secret", err, want)
	}
}

func TestEndpoints(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	host := strings.TrimPrefix(os.Getenv("AWS_ENDPOINT_URL_S3"), "http://")
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	for _, variable := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		for address, want := range map[string]struct{ open, use string }{
			"http://HOST":               {},
			"http://HOST/":              {},
			"http://HOST/backups/":      {},
			"http://HOST/storage/s3":    {use: variable + ` has the path "/storage/s3"`},
			"http://HOST/backups/prod":  {use: variable + " has the path"},
			"http://HOST?token=hunter2": {use: variable + " has a query"},
			"http://HOST/#a":            {use: variable + " has a query or a fragment"},
			"http://key:hunter2@HOST":   {use: variable + " has a user name"},
			"key:hunter2@HOST":          {open: variable + " is not"},
			"http://key:hunter2/a@HOST": {open: variable + " is not"},
			"HOST":                      {open: variable + " is not"},
		} {
			t.Run(variable+"="+address, func(t *testing.T) {
				t.Setenv(variable, strings.Replace(address, "HOST", host, 1))
				store, err := Open("s3://backups", Options{})
				if wantError(t, err, want.open); err != nil {
					return
				}
				_, err = store.Save(t.Context(), nameAt(5), stateAt(5), nil)
				wantError(t, err, want.use)
				_, err = store.List(t.Context())
				wantError(t, err, want.use)
				wantError(t, store.Remove(t.Context(), nameAt(5)), want.use)
			})
		}
	}
}

func TestCredentials(t *testing.T) {
	const keys = "aws_access_key_id = key\naws_secret_access_key = hunter2\n"
	const mistyped = `AWS_PROFILE is "prod": the profile is in neither credentials nor config`
	for name, test := range map[string]struct{ id, secret, profile, credentials, config, want string }{
		"credentials file":        {profile: "prod", credentials: "[prod]\n" + keys},
		"config file":             {profile: "prod", config: "[profile prod]\n" + keys},
		"BOM and CRLF":            {credentials: "\ufeff[default]\r\n" + strings.ReplaceAll(keys, "\n", "\r\n")},
		"variables first":         {id: "key", secret: "hunter2", profile: "prod"},
		"mistyped":                {profile: "prod", credentials: "[default]\n" + keys, want: mistyped},
		"mistyped in config file": {profile: "prod", config: "[profile production]\n" + keys, want: mistyped},
		"wrong heading":           {profile: "prod", config: "[prod]\n" + keys, want: "[profile prod]"},
		"no files":                {profile: "prod", want: `AWS_PROFILE is "prod": open credentials: no such file`},
		"no default profile":      {credentials: "[prod]\n" + keys, want: `AWS_PROFILE is not set`},
		"no keys":                 {profile: "prod", config: "[profile prod]\nrole_arn = a\n", want: "has no aws_access_key_id"},
		"half a profile":          {credentials: "[default]\naws_access_key_id = key\n", want: "partial static credentials"},
		"syntax":                  {credentials: "[default]\naws_secret_access_key hunter2\n", want: "delimiter not found"},
		"only the key id":         {id: "key", want: "are needed together"},
		"only the secret":         {secret: "hunter2", want: "are needed together"},
	} {
		t.Run(name, func(t *testing.T) {
			fake, _ := buckettest.NewS3(t)
			buckettest.Start(t, fake)
			t.Chdir(t.TempDir())
			for variable, value := range map[string]string{
				"AWS_ACCESS_KEY_ID": test.id, "AWS_SECRET_ACCESS_KEY": test.secret, "AWS_PROFILE": test.profile,
				"AWS_SHARED_CREDENTIALS_FILE": "credentials", "AWS_CONFIG_FILE": "config",
			} {
				t.Setenv(variable, value)
			}
			for file, text := range map[string]string{"credentials": test.credentials, "config": test.config} {
				if text != "" {
					wantError(t, os.WriteFile(file, []byte(text), 0o600), "")
				}
			}
			_, err := openBucketOf(t).List(t.Context())
			wantError(t, err, test.want)
		})
	}
}
