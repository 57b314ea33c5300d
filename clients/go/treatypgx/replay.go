package treatypgx

import (
	"bytes"
	"io"

	"github.com/jackc/pgx/v5/pgproto3"
)

// replayer is a wire with the request that it can repeat.
type replayer struct {
	*wire
	request []byte
}

// ExplainRequest uses the request's own bytes and types, because pgx is in the middle of the call.
func (r replayer) ExplainRequest(prefix, query string) (string, error) {
	parse := &pgproto3.Parse{Query: prefix + query}
	for decoder := pgproto3.NewBackend(bytes.NewReader(r.request), io.Discard); ; {
		message, err := decoder.Receive()
		if err != nil {
			return "", nil
		}
		switch m := message.(type) {
		case *pgproto3.Query:
			reply, err := r.exchange(&pgproto3.Query{String: prefix + m.String})
			return reply.value, err
		case *pgproto3.Parse:
			parse.ParameterOIDs = m.ParameterOIDs
		case *pgproto3.Bind:
			if m.PreparedStatement != "" {
				reply, err := r.exchange(&pgproto3.Describe{ObjectType: 'S', Name: m.PreparedStatement}, &pgproto3.Sync{})
				if err != nil {
					return "", err
				}
				parse.ParameterOIDs = reply.parameters.ParameterOIDs
			}
			bind := &pgproto3.Bind{ParameterFormatCodes: m.ParameterFormatCodes, Parameters: m.Parameters}
			reply, err := r.exchange(parse, bind, &pgproto3.Execute{}, &pgproto3.Sync{})
			return reply.value, err
		}
	}
}
