// Package suite tests treatytest.Main, which needs a process of its own.
package suite

import (
	"context"
	"os"
	"strings"
	"testing"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatytest"
)

// As in many services, the client exists before TestMain runs.
var client = func() *treaty.Client {
	os.Clearenv()
	c, _ := treaty.New(treaty.Config{})
	return c
}()

func TestMain(m *testing.M) { treatytest.Main(m) }

func TestTheTestModeRefusesAMessageOfItsOwnInABlock(t *testing.T) {
	err := client.Transaction(context.Background(), "pay", func(ctx context.Context) error {
		_, err := client.Publish(ctx, treaty.Message{Name: "news", Deliveries: []treaty.Delivery{{Topic: "news"}}})
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "Outside") {
		t.Errorf("got %v", err)
	}
}

func TestARecorderHasOnlyItsOwnBlocksAndTheModeOutlastsIt(t *testing.T) {
	pay := func() {
		if err := client.Transaction(context.Background(), "pay", func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
	}
	pay()
	t.Run("with a recorder", func(t *testing.T) {
		recorder := treatytest.Start(t)
		pay()
		if blocks := recorder.Blocks(); len(blocks) != 1 {
			t.Errorf("got %v", blocks)
		}
	})
	pay()
}
