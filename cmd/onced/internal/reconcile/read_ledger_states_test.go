package reconcile

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// inputWithLedger returns the tables of outageWithUnappliedKey("order-0001") with another ledger.
func inputWithLedger(column, ledger string) Input {
	export, log, _ := outageWithUnappliedKey("order-0001").csvTexts()
	in := inputFromTexts(export, log, ledger)
	in.StateColumn, in.Done = column, []string{"completed", "paid", "refunded", "2xx"}
	return in
}

// inputWithLedgerStates has a ledger in which the two requests that succeeded have one state, and the uncertain key has a row for each other.
func inputWithLedgerStates(column, ofSuccesses string, ofUncertain ...string) Input {
	rows := [][]string{{"carol", "b", ofSuccesses, "1"}, {"carol", "c", ofSuccesses, "1"}}
	for _, state := range ofUncertain {
		rows = append(rows, []string{"alice", "order-0001", state, "1"})
	}
	return inputWithLedger(column, formatCSV("customer,key,"+column+",response", rows))
}

func TestOnlyADoneLedgerStateGivesTheVerdictCommitted(t *testing.T) {
	for want, states := range map[Reason][]string{
		inLedger: {"completed", " PAID ", "refunded", "200", "201.0", "201 Created"},
		notDone:  {"pending", "succeeded", "authorised", "failed", "0", "1", "Abgelehnt", "", "NULL", "unpaid", "not paid", "402", "302", "2000", "200 declined"},
	} {
		for _, state := range states {
			t.Run(state, func(t *testing.T) {
				reconcileAndAssertReasons(t, inputWithLedgerStates("state", "completed", state), want)
			})
		}
	}
}

func TestStatus202CountsAsDoneOnlyIfTheDoneFlagListsIt(t *testing.T) {
	for _, state := range []string{"202", "202.0", "202,00", "202 OK", "202 Accepted", "HTTP 202"} {
		t.Run(state, func(t *testing.T) {
			reconcileAndAssertReasons(t, inputWithLedgerStates("status", "200", state), notDone)
			reconcileAndAssertReasons(t, inputWithLedgerStates("status", state, state), notDone)

			for done, want := range map[string]Reason{"2xx": notDone, state: inLedger} {
				in := inputWithLedgerStates("status", "200", state)
				in.Done = []string{done}
				reconcileAndAssertReasons(t, in, want)
			}
		})
	}
}

func TestAllRowsOfAKeyMustBeDone(t *testing.T) {
	reconcileAndAssertReasons(t, inputWithLedgerStates("state", "paid", "paid", "refunded"), inLedger)
	for line, states := range map[int][]string{4: {"pending", "paid"}, 5: {"paid", "pending"}} {
		if row := reconcileAndAssertReasons(t, inputWithLedgerStates("state", "paid", states...), notDone).Rows[0]; row.LedgerLine != line {
			t.Errorf("a key with the states %q: %+v, want ledger line %d, the pending row", states, row, line)
		}
	}
}

func TestOnlyTheStatesOfTheDoneFlagAreDone(t *testing.T) {
	for state, want := range map[string]Reason{
		"AUSGEFU\u0308HRT": inLedger, "1": inLedger,
		"-1": notDone, "completed": notDone, "200": notDone, "Gebucht": notDone,
	} {
		in := inputWithLedgerStates("state", "Gebucht", state)
		in.Done = []string{"Ausgeführt", " 1"}
		t.Run(state, func(t *testing.T) { reconcileAndAssertReasons(t, in, want) })
	}
}

func TestOnlyTheNamedColumnHasTheState(t *testing.T) {
	const ledger = "customer,key,status,Billing State,Ergebnis\ncarol,b,paid,NY,0\ncarol,c,paid,NY,0\nalice,order-0001,paid,CA,0\n"
	for column, want := range map[string]Reason{
		"Status": inLedger, "billing_state": notDone, "ergebnis": notDone, NoStateColumn: inLedger,
	} {
		t.Run(column, func(t *testing.T) { reconcileAndAssertReasons(t, inputWithLedger(column, ledger), want) })
	}
}

func TestTheStateIsNoPartOfTheResponse(t *testing.T) {
	for ledger, want := range map[string]string{
		"customer,key,State,id\nalice,order-0001,paid,p1\n":                               `{"id":"p1"}`,
		"customer,key,state,id\nalice,order-0001,paid,p1\nalice,order-0001,refunded,p1\n": `{"id":"p1"}`,
		"customer,key,state\nalice,order-0001,paid\n":                                     "",
		`{"customer":"alice","key":"order-0001","id":7,"state":"paid"}`:                   `{"id":7}`,
	} {
		if got := reconcileAndAssertReasons(t, inputWithLedger("state", ledger), inLedger).Rows[0].Response; string(got) != want {
			t.Errorf("response from the ledger %q = %s, want %s", ledger, got, want)
		}
	}
}

func TestStatesInJSONLedgersDecideTheVerdict(t *testing.T) {
	const own, other = `{"customer":"alice","key":"order-0001"`, `{"customer":"carol","key":"b"`
	for ledger, want := range map[string]Reason{
		own + `,"status":"p\u0061id"}`:                                inLedger,
		own + `,"status":201}`:                                        inLedger,
		own + `,"status":"paid"}` + "\n" + other + `,"Status":"new"}`: inLedger,
		own + `,"status":null}` + "\n" + other + `,"status":null}`:    notDone,
		own + `,"status":"paid","Status":"new"}`:                      notDone,
		own + "}\n" + other + `,"status":"paid"}`:                     notDone,
		own + `,"state":"paid"}` + "\n" + other + `,"status":"paid"}`: notDone,
	} {
		t.Run(ledger, func(t *testing.T) { reconcileAndAssertReasons(t, inputWithLedger("status", ledger), want) })
	}
}

func TestAStateColumnThatIsMissingIsRefused(t *testing.T) {
	in := inputWithLedgerStates("state", "paid", "paid")
	in.StateColumn = "outcome"
	const want = `there is no column "outcome"`
	if result, err := Run(in); result != nil || err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Run without the state column: error = %v, want %q and no result", err, want)
	}
}

// randomDoneAndNotDoneStates returns the states of one shop.
func randomDoneAndNotDoneStates(rng *rand.Rand) (done, others []string) {
	words := []string{"Gebucht", "Abgelehnt", "0", "1", "-1", "t", "f", "已支付", "en attente", "ok", "paid?", "not completed", "a,b", "302"}
	for range 4 {
		words = append(words, fmt.Sprintf("%c%x", 'a'+rng.IntN(26), rng.Uint32()))
	}
	rng.Shuffle(len(words), func(i, j int) { words[i], words[j] = words[j], words[i] })
	done = []string{words[0], words[1], "completed", "refunded", "201"}
	others = []string{words[2], words[3], words[4], "", "pending", "created"}
	return done, others
}

// Any row may be in any state, also that of a request that succeeded, and a key may have several rows.
func TestNoRowThatIsNotDoneIsCommitted(t *testing.T) {
	committed, undecided := 0, 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		o, _, _ := randomOutage(rng)
		done, others := randomDoneAndNotDoneStates(rng)
		all := slices.Concat(done, others)

		var rows [][]string
		statesOf := map[customerAndKey][]string{}
		for _, row := range o.ledger {
			for range 1 + rng.IntN(4)/3 {
				state := all[rng.IntN(len(all))]
				statesOf[newCustomerAndKey(row[0], row[1])] = append(statesOf[newCustomerAndKey(row[0], row[1])], state)
				rows = append(rows, []string{row[0], row[1], []string{state, strings.ToUpper(state), " " + state}[rng.IntN(3)], "1"})
			}
		}
		rng.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })

		export, log, _ := o.csvTexts()
		column := []string{"state", "Status", "payment_status", "orderState"}[rng.IntN(4)]
		in := inputFromTexts(export, log, formatCSV("customer,key,"+column+",response", rows))
		in.StateColumn, in.Done = column, done

		for _, row := range mustReconcile(t, in).Rows {
			states, want := statesOf[newCustomerAndKey(row.Customer, row.Key)], ""
			switch {
			case len(states) == 0:
				want = "not_applied"
			case slices.ContainsFunc(states, func(state string) bool { return !slices.Contains(done, state) }):
				undecided++
			default:
				want = "committed"
				committed++
			}
			if row.Verdict != want {
				t.Fatalf("seed %d: a key with the states %q, where %q are done: %+v, want the verdict %q",
					seed, states, done, row, want)
			}
		}
	}

	if committed < 500 || undecided < 500 {
		t.Errorf("%d keys were committed, and %d got no verdict, so the test proves little", committed, undecided)
	}
}
