package openapitest

import (
	"strings"
	"testing"
)

func TestExampleThatViolatesItsSchemaIsFound(t *testing.T) {
	t.Parallel()
	for example, wrong := range map[string]bool{"{ok: true}": false, "{ok: 1}": true} {
		const schema = "schema: {type: object, required: [ok]"
		doc, err := Read([]byte(strings.Replace(sampleDocument, schema, "example: "+example+"\n              "+schema, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if err := doc.CheckExamples(); (err != nil) != wrong {
			t.Errorf("CheckExamples with the example %s = %v, want an error: %t", example, err, wrong)
		}
	}
}
