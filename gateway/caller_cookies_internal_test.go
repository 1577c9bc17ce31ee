package gateway

import (
	"strings"
	"testing"
)

func TestChangingCookies_AreMatchedNarrowly(t *testing.T) {
	t.Parallel()
	for want, names := range map[bool]string{
		true: "_ga _ga_X1Y2Z3 _gat_gtag_UA_1_1 _gat_UA-1-1 _hjSession_123 _pk_ses.1.1fff AMP_0a1b2c3d4e mp_0a1b_mixpanel ph_phc_x1_posthog " +
			"OptanonConsent csrftoken XSRF-TOKEN _csrf __Host-next-auth.csrf-token .AspNetCore.Antiforgery.x-Y_z " +
			"__cf_bm incap_ses_1_2 TS01a2b3c4 AWSALB AWSALBAPP-0 BIGipServer~a~pool",
		false: "id basket _gateway_session _garden _ga_session _gatekeeper _gat_session csrf_user_session AMP_SESSION mp_session " +
			"_pk_id.user AWSALBAuthNonce AWSELBAuthSessionCookie-0 CF_Authorization .AspNet.Cookies .AspNetCore.Session NSC_AAAC x_ga",
	} {
		for name := range strings.FieldsSeq(names) {
			if got := isChangingCookie(name); got != want {
				t.Errorf("isChangingCookie(%q) = %t, want %t", name, got, want)
			}
		}
	}
}

func TestOnlyUUIDsOfVersions4And7AreRandom(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]bool{
		"8e03978e-40d5-43e8-bc93-6894a57f9324": true,
		"8E03978E-40D5-73E8-8C93-6894A57F9324": true,
		"8e03978e-40d5-13e8-bc93-6894a57f9324": false,
		"8e03978e-40d5-33e8-bc93-6894a57f9324": false,
		"8e03978e-40d5-53e8-bc93-6894a57f9324": false,
		"8e03978e-40d5-43e8-0c93-6894a57f9324": false,
		"8e03978e40d543e8bc936894a57f9324":     false,
		"renewal1-2027-4001-8000-000000000001": false,
	} {
		if got := isRandomUUID(key); got != want {
			t.Errorf("isRandomUUID(%q) = %t, want %t", key, got, want)
		}
	}
}
