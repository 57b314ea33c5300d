package scope_test

import (
	"fmt"
	"log"
	"net/url"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

// A level lasts, so each row of address_cases.txt runs in a new process of this test.
func TestTheSettingsSelectAnAddressAndALevel(t *testing.T) {
	if line := os.Getenv("ADDRESS_CASE"); line != "" {
		runAddressCase(t, strings.Fields(line))
		return
	}
	text, err := os.ReadFile("testdata/address_cases.txt") // a link, because go test's cache watches only the module
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		if strings.HasPrefix(line, "#") {
			continue
		}
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = []string{"ADDRESS_CASE=" + line}
		if output, err := child.CombinedOutput(); err != nil {
			t.Errorf("%s\n%s", line, output)
		}
	}
}

func runAddressCase(t *testing.T, cells []string) {
	for i, cell := range cells {
		cells[i] = strings.TrimPrefix(cell, "-")
	}
	for i, name := range []string{"TREATY_COORDINATOR_URL", "TREATY_SERVER", "TREATY_COMPAT"} {
		t.Setenv(name, cells[i])
	}
	var logged strings.Builder
	log.SetOutput(&logged)
	client, err := treaty.New(treaty.Config{CoordinatorURL: cells[3], Servers: strings.Fields(cells[4]), Compat: cells[5]})
	if err != nil {
		t.Fatal(err)
	}
	level, _ := scope.ProcessCompat()
	scope.WarnIfUnset()
	fields := reflect.ValueOf(client).Elem()
	server, _ := url.Parse(fields.FieldByName("servers").Index(0).String())
	warnings := strings.Repeat("differ,", strings.Count(logged.String(), " differ, ")) +
		strings.Repeat("unset,", strings.Count(logged.String(), "set TREATY_COORDINATOR_URL"))
	got := fmt.Sprintf("%s %s %s %s", server.Hostname(), scope.Compat(fields.FieldByName("compat").Int()), level, strings.TrimSuffix(warnings, ","))
	if want := strings.Join(cells[6:], " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
