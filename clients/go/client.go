package treaty

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"treaty.invalid/treaty/internal/scope"
)

// Config configures a [Client]. Each field is optional.
type Config struct {
	// CoordinatorURL is the coordinator's HTTP address, or that of each node of a cluster, with commas.
	// The default is TREATY_COORDINATOR_URL, or else TREATY_SERVER, or else http://127.0.0.1:7091.
	CoordinatorURL string
	// Token is an API token. If it and TokenFile are empty, TREATY_TOKEN or
	// else TREATY_TOKEN_FILE applies.
	Token string
	// TokenFile names a file with the token, which is read for each request.
	TokenFile string
	// TLS configures connections to the coordinator. By default they use the
	// PEM files that TREATY_CA_FILE, TREATY_CERT and TREATY_KEY name.
	TLS *tls.Config
	// Application is this service's name in the console and in logs.
	Application string
	// RetryTime is how long a request is repeated, on one server after the
	// other. The default is 30 seconds. A context can end it earlier.
	RetryTime time.Duration
	// ParticipantTransport sends the try of [Client.TCC]. The default is like
	// [http.DefaultTransport] without a proxy.
	ParticipantTransport http.RoundTripper
	// ErrorLog receives failures that no call returns, such as a failed
	// rollback. The default is the log package's standard logger.
	ErrorLog *log.Logger
	// Traceparent returns the W3C traceparent of the context's span, or "". A
	// transaction, saga or message that begins with that context joins its
	// trace. With OpenTelemetry:
	//
	//	func(ctx context.Context) string {
	//		carrier := propagation.MapCarrier{}
	//		propagation.TraceContext{}.Inject(ctx, carrier)
	//		return carrier.Get("traceparent")
	//	}
	Traceparent func(context.Context) string
	// NoReceipts lists the callees that a transaction trusts without a receipt, such as mocks or services
	// without a package: "http://stock:8080", "http://stock:8080/take", "shop.Stock" or "shop.Stock/Take".
	// The default is TREATY_NO_RECEIPTS, a list with commas. The option also applies to the
	// process's calls outside a block, such as those of a handler.
	NoReceipts []string
}

// Client talks to a coordinator or a cluster. It is safe for concurrent use and
// keeps connections alive, so create one for the whole process.
type Client struct {
	servers      []string
	answered     atomic.Value           // the origin that answered last, a string
	outage       atomic.Pointer[outage] // nil after an answer
	token        func() (string, error)
	application  string
	retryTime    time.Duration
	coordinator  http.RoundTripper
	participants http.RoundTripper
	errorLog     *log.Logger
	noReceipts   scope.Targets
	traceparent  func(context.Context) string
}

// New returns a client. It does not connect yet.
func New(config Config) (*Client, error) {
	c := &Client{
		application:  config.Application,
		retryTime:    config.RetryTime,
		participants: config.ParticipantTransport,
		errorLog:     config.ErrorLog,
		traceparent:  config.Traceparent,
		token:        tokenSource(config.Token, config.TokenFile),
	}
	var err error
	if c.noReceipts, err = scope.SelectTargets(config.NoReceipts); err != nil {
		return nil, err
	}
	for i, text := range strings.Split(coordinatorURL(config.CoordinatorURL), ",") {
		origin, ok := parseOrigin(text)
		if !ok {
			// The text may hold a password.
			return nil, fmt.Errorf("treaty: server %d of the list is not of the form http[s]://host[:port]", i+1)
		}
		c.servers = append(c.servers, origin)
	}
	c.answered.Store(c.servers[0])
	if c.retryTime == 0 {
		c.retryTime = 30 * time.Second
	}
	if config.TLS == nil {
		if config.TLS, err = tlsFromEnvironment(); err != nil {
			return nil, fmt.Errorf("treaty: %w", err)
		}
	}
	c.coordinator = newTransport(config.TLS)
	if c.participants == nil {
		c.participants = newTransport(nil)
	}
	return c, nil
}

func coordinatorURL(option string) string {
	return cmp.Or(option, os.Getenv("TREATY_COORDINATOR_URL"), os.Getenv("TREATY_SERVER"), "http://127.0.0.1:7091")
}

// Close closes the client's idle connections.
func (c *Client) Close() {
	(&http.Client{Transport: c.coordinator}).CloseIdleConnections()
	(&http.Client{Transport: c.participants}).CloseIdleConnections()
}

func newTransport(config *tls.Config) *http.Transport {
	return &http.Transport{
		DialContext:           (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:       config,
		TLSHandshakeTimeout:   responseTimeout,
		ExpectContinueTimeout: consentTimeout,
		MaxIdleConnsPerHost:   64,
		IdleConnTimeout:       20 * time.Second,
	}
}

func tokenSource(token, file string) func() (string, error) {
	if token == "" && file == "" {
		token, file = os.Getenv("TREATY_TOKEN"), os.Getenv("TREATY_TOKEN_FILE")
	}
	return func() (string, error) {
		if token != "" || file == "" {
			return strings.TrimSpace(token), nil
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return "", fmt.Errorf("reading the token: %w", err)
		}
		if !utf8.Valid(text) {
			return "", fmt.Errorf("the token file %s is UTF-16 or in another encoding; save it as UTF-8", file)
		}
		words := strings.Fields(strings.TrimPrefix(string(text), "\ufeff"))
		if len(words) == 0 {
			return "", fmt.Errorf("the token file %s is empty", file)
		}
		return words[0], nil
	}
}

func tlsFromEnvironment() (*tls.Config, error) {
	config := &tls.Config{}
	if file := os.Getenv("TREATY_CA_FILE"); file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("TREATY_CA_FILE: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("TREATY_CA_FILE: %s holds no PEM certificate", file)
		}
	}
	if file := os.Getenv("TREATY_CERT"); file != "" {
		certificate, err := tls.LoadX509KeyPair(file, cmp.Or(os.Getenv("TREATY_KEY"), file))
		if err != nil {
			return nil, fmt.Errorf("TREATY_CERT and TREATY_KEY: %w", err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
}

func logf(logger *log.Logger, format string, args ...any) {
	if logger == nil {
		logger = log.Default()
	}
	logger.Printf(format, args...)
}

// cleanupTime bounds a request that only speeds up what a timeout would do
// anyway. It covers a failover at the default lease.
const cleanupTime = 15 * time.Second

// cleanup sends such a request even if the caller's context is cancelled, and
// logs a failure, after which the state is empty.
func (c *Client) cleanup(r request, otherwise string) (state ending) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTime)
	defer cancel()
	if err := c.do(ctx, r, &state); err != nil {
		logf(c.errorLog, "%v; %s", err, otherwise)
	}
	return state
}
