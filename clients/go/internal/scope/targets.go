package scope

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
)

// Targets lists the callees that give no receipts: the prefixes of URLs, and of RPCs as "/service/method".
type Targets []string

var (
	rpcPattern = regexp.MustCompile(`^/?[A-Za-z_][\w.$]*(/[\w$]*)?$`)

	// optedOut is the option of the last client that had one.
	optedOut atomic.Pointer[Targets]
)

// SelectTargets returns a client's targets. An option that is not nil overrides TREATY_NO_RECEIPTS.
func SelectTargets(option []string) (Targets, error) {
	entries := option
	if entries == nil {
		entries = strings.Split(os.Getenv("TREATY_NO_RECEIPTS"), ",")
	}
	var targets Targets
	for i, entry := range entries {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		if rpcPattern.MatchString(entry) {
			targets = append(targets, "/"+strings.Trim(entry, "/")+"/")
		} else if u, err := url.Parse(entry); err == nil && IsHTTP(u) && hasValidPort(u) && u.User == nil && !strings.ContainsAny(entry, "?#* ") {
			targets = append(targets, strings.TrimSuffix(TargetOf(u), "/")+"/")
		} else {
			// The text may hold a password.
			return nil, fmt.Errorf("treaty: entry %d of NoReceipts (TREATY_NO_RECEIPTS) is not of the form http[s]://host[:port][/path] or package.Service[/Method]", i+1)
		}
	}
	if option != nil {
		optedOut.Store(&targets)
	}
	return targets, nil
}

func hasValidPort(u *url.URL) bool {
	_, err := strconv.ParseUint(u.Port(), 10, 16)
	return u.Port() == "" || err == nil
}

func (s *Scope) noReceipts() (Targets, error) {
	if s.Kind == Block {
		return s.NoReceipts, nil
	} else if targets := optedOut.Load(); targets != nil {
		return *targets, nil
	}
	return SelectTargets(nil)
}

// Has compares whole segments, so that /pay does not exempt /payout.
func (t Targets) Has(target string) bool {
	for _, prefix := range t {
		if strings.HasPrefix(target+"/", prefix) {
			return true
		}
	}
	return false
}

// TargetOf returns a URL without its credentials and query.
func TargetOf(u *url.URL) string { return OriginOf(u) + u.EscapedPath() }

// IsHTTP reports whether u is an http or https URL with a host.
func IsHTTP(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}

// OriginOf returns the scheme, host and port of u in a normal form.
func OriginOf(u *url.URL) string {
	port := u.Port()
	if port == "" && u.Scheme == "https" {
		port = "443"
	} else if port == "" {
		port = "80"
	}
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), port)
}
