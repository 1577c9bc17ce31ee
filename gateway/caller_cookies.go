package gateway

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"uuid"

	"github.com/onced/onced/gateway/internal/payload"
)

// A session cookie can have any name, so every cookie tells callers apart, except those below. A name that
// is missing costs a retry its replay. A name too many can show a response to another customer, so list
// only what a vendor sets, as narrowly as possible.
var (
	changingCookieNames = newStringSet(
		// Analytics and advertising.
		"_ga _gid _gat _gali __utma __utmb __utmc __utmt __utmv __utmz FPAU FPID FPLC FPGSID __gads __gpi __eoi",
		"_gcl_au _gcl_aw _gcl_dc _gcl_gb _gcl_gs _fbp _fbc _uetsid _uetvid _uetmsclkid _clck _clsk _ttp _tt_enable_cookie ttcsid",
		"_pin_unauth _derived_epik _rdt_uuid _scid _scid_r cto_bundle __kla_id __hstc __hssc __hssrc hubspotutk",
		"s_cc s_sq s_fid s_ppv s_tp _ym_uid _ym_d _ym_isad _ym_visorc ajs_anonymous_id _dd_s ai_session ai_user",
		"dtCookie dtPC dtSa dtLatC rxVisitor rxvt _shopify_s _shopify_y _shopify_sa_p _shopify_sa_t",
		"sbjs_current sbjs_current_add sbjs_first sbjs_first_add sbjs_migrations sbjs_session sbjs_udata tk_qs",
		// Consent.
		"OptanonConsent OptanonAlertBoxClosed CookieConsent cookieyes-consent didomi_token euconsent-v2 usprivacy _tracking_consent",
		// CSRF, besides the names that isCSRFCookie knows.
		"csrf_cookie_name csrf_access_token csrf_refresh_token _csrf-frontend _csrf-backend",
		// Protection against bots and fraud.
		"__cf_bm __cfruid __cfseq __cfwaitingroom _cfuvid cf_clearance _abck ak_bmsc bm_mi bm_s bm_so bm_sv bm_sz datadome reese84",
		"_px _px2 _px3 _pxde _pxhd _pxvid pxcts aws-waf-token _GRECAPTCHA __stripe_mid __stripe_sid",
		// The affinity of load balancers.
		"AWSALB AWSALBCORS AWSALBTG AWSALBTGCORS AWSELB AWSELBCORS GCLB GCILB __cflb INGRESSCOOKIE SERVERID ROUTEID",
		"ARRAffinity ARRAffinitySameSite ApplicationGatewayAffinity ApplicationGatewayAffinityCORS ASLBSA ASLBSACORS",
	)
	// changingCookieWithID matches the names that include the id of a site or an account.
	changingCookieWithID = regexp.MustCompile(`^(?:` + strings.Join([]string{
		`_ga_[A-Z0-9]+`, `_(?:gat|gac|dc_gtm)_(?:gtag_|gb_)?[A-Z0-9_-]+`, `ttcsid_[A-Z0-9]+`, `AMCVS?_\w+(?:%40|@)AdobeOrg`,
		`_hj(?:Session|SessionUser|IncludedInSessionSample)_\d+`, `_hj(?:AbsoluteSessionInProgress|FirstSeen|TLDTest)`,
		`_(?:pk|sp|hp2)_(?:id|ses|ses_props|ref)\.[0-9a-f.]+`, `AMP_(?:MKTG_)?[0-9a-f]{10}`, `mp_\w+_mixpanel`, `ph_\w+_posthog`,
		`_iub_cs-s?\d+`, `\.AspNetCore\.Antiforgery\.[\w-]+`, `__RequestVerificationToken(?:_\w+)?`,
		`(?:incap_ses|visid_incap|nlbi)_[\d_]+`, `TS01[0-9a-f]{6}`, `AWSALBAPP-\d`, `BIGipServer.+`,
	}, "|") + `)$`)
)

func newStringSet(lines ...string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(strings.Join(lines, " ")) {
		set[word] = true
	}
	return set
}

// isChangingCookie reports whether a cookie is known to change between two tries of one caller.
func isChangingCookie(name string) bool {
	return changingCookieNames[name] || isCSRFCookie(name) || changingCookieWithID.MatchString(name)
}

// isCSRFCookie reports whether a name ends as csrftoken, XSRF-TOKEN, _csrf and __Host-authjs.csrf-token do.
func isCSRFCookie(name string) bool {
	plain := bytes.TrimSuffix(appendLowerWithoutSeparators(make([]byte, 0, 64), name), []byte("token"))
	return bytes.HasSuffix(plain, []byte("csrf")) || bytes.HasSuffix(plain, []byte("xsrf"))
}

// comparesAllCookies reports whether cookies count as credentials whatever their names. No list knows every
// cookie that changes, so they do not where the caller is known otherwise, or no other caller has the key.
func (c *claim) comparesAllCookies() bool {
	return c.rule.Credentials == nil && c.in.HTTP.Header.Get("Authorization") == "" &&
		!(c.requestKey.inHeader && isRandomUUID(c.requestKey.sent))
}

// isRandomUUID reports whether a key is a UUID of version 4 or 7. The other versions can be derived
// from an order number or from the time.
func isRandomUUID(key string) bool {
	if len(key) != 36 { // without its dashes, a UUID cannot be told from an MD5 digest
		return false
	}
	id, err := uuid.Parse(key)
	return err == nil && (id[6]>>4 == 4 || id[6]>>4 == 7) && id[8]>>6 == 0b10
}

// comparedCookies returns the cookies that count as credentials: those whose names say so, and the others.
func (c *claim) comparedCookies() (byName, others [][2]string) {
	if !c.comparesAllCookies() {
		return c.rule.credentialCookies(c.in.HTTP), nil
	}
	for _, cookie := range parseCookies(c.in.HTTP) {
		switch {
		case cookie == [2]string{}, isChangingCookie(cookie[0]):
		case credentialNames.matches(cookie[0]):
			byName = append(byName, cookie)
		default:
			others = append(others, cookie)
		}
	}
	return byName, others
}

// credentialCookies returns the cookies that the rule lists, or else those whose names look like credentials.
func (r *Rule) credentialCookies(q *http.Request) [][2]string {
	return slices.DeleteFunc(parseCookies(q), func(cookie [2]string) bool {
		return !r.isCredentialHeaderOrCookie("cookie", cookie[0])
	})
}

func appendCookies(credentials []byte, cookies [][2]string) []byte {
	for _, cookie := range cookies {
		credentials = payload.AppendLengthPrefixed(payload.AppendLengthPrefixed(credentials, "cookie "+cookie[0]), cookie[1])
	}
	return credentials
}
