// The probe for grpc-go; see README.md.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"io"
	"log"
	"net"
	"os"
	"path"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatygrpc"
	"treaty.invalid/treaty/treatysql"
)

type step struct {
	Op, Text, Address, Method, Mode string
	Requests                        []string
	Steps                           []step
	TimeoutMS                       int `json:"timeout_ms"`
}

// textCodec takes the place of protobuf.
type textCodec struct{}

func (textCodec) Name() string                        { return "proto" }
func (textCodec) Marshal(message any) ([]byte, error) { return []byte(message.(string)), nil }
func (textCodec) Unmarshal(data []byte, message any) error {
	if steps, ok := message.(*[]step); ok {
		return json.Unmarshal(data, steps)
	}
	return nil
}

var (
	client *treaty.Client
	db     *sql.DB
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func reply(ctx context.Context) string {
	if xid := treaty.XID(ctx); xid != "" {
		return xid
	}
	return "outside"
}

func describe(name string) grpc.StreamDesc {
	return grpc.StreamDesc{StreamName: name, ClientStreams: name != "Download", ServerStreams: name != "Upload"}
}

func call(ctx context.Context, s step) error {
	conn := must(grpc.NewClient("passthrough:"+s.Address, treatygrpc.DialOptions(grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(os.Getenv("SERVICE_CONFIG")))...))
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(s.TimeoutMS)*time.Millisecond)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "tx-xid", "stale:1:1", "own", "kept")
	if path.Base(s.Method) == "Unary" {
		return conn.Invoke(ctx, s.Method, s.Requests[0], new(string))
	}
	desc := describe(path.Base(s.Method))
	stream, err := conn.NewStream(ctx, &desc, s.Method)
	if err != nil {
		return err
	}
	for _, request := range s.Requests {
		_ = stream.SendMsg(request) // RecvMsg has the status
	}
	_ = stream.CloseSend()
	for {
		if err := stream.RecvMsg(new(string)); err == io.EOF {
			return nil
		} else if err != nil || !desc.ServerStreams || s.Mode == "abandon" {
			return err
		}
	}
}

func run(ctx context.Context, steps []step) (err error) {
	for _, s := range steps {
		switch s.Op {
		case "sql":
			_, err = db.ExecContext(context.WithoutCancel(ctx), s.Text)
		case "spawn":
			go db.ExecContext(ctx, s.Text)
		case "open":
			_, err = must(db.BeginTx(ctx, nil)).ExecContext(ctx, s.Text)
		case "fail":
			_ = grpc.SetTrailer(ctx, metadata.Pairs("own", "kept"))
			err = status.Error(codes.OutOfRange, "failed")
		case "catch":
			_ = run(ctx, s.Steps)
		case "outside":
			err = run(treaty.Outside(ctx), s.Steps)
		case "unbound":
			err = run(context.Background(), s.Steps)
		case "block":
			err = client.Retry(ctx, "probe", func(ctx context.Context) error { return run(ctx, s.Steps) })
		case "call":
			if s.Mode == "detach" {
				go call(ctx, s)
			} else {
				err = call(ctx, s)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func serveUnary(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	var steps []step
	if err := decode(&steps); err != nil {
		return nil, err
	}
	method, _ := grpc.Method(ctx)
	return intercept(ctx, steps, &grpc.UnaryServerInfo{FullMethod: method}, func(ctx context.Context, _ any) (any, error) {
		return reply(ctx), run(ctx, steps)
	})
}

func serveStream(desc grpc.StreamDesc, stream grpc.ServerStream) error {
	ctx := stream.Context()
	for {
		var steps []step
		err := stream.RecvMsg(&steps)
		if err == io.EOF && desc.ServerStreams {
			return nil
		} else if err == io.EOF {
			return stream.SendMsg(reply(ctx))
		}
		if err == nil && !desc.ClientStreams {
			err = stream.SendMsg(reply(ctx))
		}
		if err == nil {
			err = run(ctx, steps)
		}
		if err == nil && desc.ServerStreams {
			err = stream.SendMsg(reply(ctx))
		}
		if err != nil || !desc.ClientStreams {
			return err
		}
	}
}

func main() {
	encoding.RegisterCodec(textCodec{})
	client = must(treaty.New(treaty.Config{}))
	db = must(treatysql.Open("pgx", os.Getenv("DATABASE_URL")))
	server := grpc.NewServer(treatygrpc.ServerOptions(treatygrpc.Config{
		Join: []string{os.Getenv("JOIN")}, MayJoin: []string{"/May/", "/Public/Chat"}, Hold: 4 * time.Second})...)
	for _, name := range []string{"Join", "May", "Public"} {
		service := grpc.ServiceDesc{ServiceName: name, Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: serveUnary}}}
		for _, method := range []string{"Upload", "Download", "Chat"} {
			desc := describe(method)
			desc.Handler = func(_ any, stream grpc.ServerStream) error { return serveStream(desc, stream) }
			service.Streams = append(service.Streams, desc)
		}
		server.RegisterService(&service, nil)
	}
	log.Fatal(server.Serve(must(net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT")))))
}
