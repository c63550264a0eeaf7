/**
 * Removes credentials from text that goes into an error, a log line or a stored failure reason.
 *
 * It recognises a secret by its form or by the name in front of it. A bare secret in free text cannot be recognised, so
 * code must not put one there. Every pattern runs in linear time.
 */

const hidden = '***'

const secretWords =
  'password|passwd|passphrase|pwd|secret|secret[-_]?key|token|api[-_]?key|access[-_]?key|private[-_]?key|authorization|credentials?|signature|cookie'

const secretName = new RegExp(`(?:${secretWords})$|^(?:pass|auth|sig)$`, 'i')

/** The user information of a URL. A password that was not percent-encoded may contain `@`, `/`, `#` or `?`. */
const urlPassword = /(:\/\/[^\s:/?#]{0,256}:)(?!\d{1,5}(?:[/?#]|[\s"']|$))[^\s"]{1,1024}@/g
/** A token in place of a user name, as NATS and Git hosts take it. */
const urlToken = /(:\/\/)[^\s:/?#@"]{1,1024}@/g
/** `password=…`, as in query strings and connection strings. */
const assigned = new RegExp(
  `((?:${secretWords}|\\b(?:pass|auth|sig)|[?&]key)=)('[^']{0,1024}'|"[^"]{0,1024}"|[^\\s&;,'"]+)`,
  'gi',
)
/** `"password": "…"`, as in JSON and in what `util.inspect` prints. */
const quoted = new RegExp(
  `((?:${secretWords})\\\\?["']?: ?\\\\?)("(?:[^"\\\\]|\\\\[^"]){0,1024}\\\\?"|'[^']{0,1024}')`,
  'gi',
)
const authorization = /\b(Bearer|Basic) (?=[A-Za-z]{0,64}[\d+/=._~-])[\w+/=.~-]{12,}/g
/** After the name of the header, a value of any length and alphabet is a credential. */
const authorizationHeader = /(authorization: ?(?:Bearer|Basic)) [\w+/=.~-]+/gi
const jsonWebToken = /\beyJ[\w-]{8,2048}\.[\w-]{8,8192}\.[\w-]*/g
const webhookSecret = /\bwhsec_[\w+/=]+/g
const privateKey = /-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----[\w\s+/=\\:,]*/g

/** Most texts have none of these, and cost one search. */
const suspicious = /[@=]|: ?\\?["']|[Bb]earer |[Bb]asic |eyJ|whsec_|PRIVATE KEY/

/** Replaces passwords in URLs, named secrets, bearer tokens and private keys with `***`. */
export function redact(text: string): string {
  if (!suspicious.test(text)) return text
  return text
    .replace(privateKey, hidden)
    .replace(urlPassword, `$1${hidden}@`)
    .replace(urlToken, `$1${hidden}@`)
    .replace(assigned, (all, name: string, value: string) =>
      isFencingToken(name, value) ? all : name + hidden,
    )
    .replace(quoted, (all, name: string, value: string) =>
      isFencingToken(name, value) ? all : `${name}${value[0]}${hidden}${value[0]}`,
    )
    .replace(authorization, `$1 ${hidden}`)
    .replace(authorizationHeader, `$1 ${hidden}`)
    .replace(jsonWebToken, hidden)
    .replace(webhookSecret, hidden)
}

/** Whether a field or header of this name holds a credential. */
export function isSecretName(name: string): boolean {
  return secretName.test(name)
}

/** A fencing token is a number, and no secret. */
function isFencingToken(name: string, value: string): boolean {
  return /token\W*$/i.test(name) && /^["']?\d{1,19}["']?$/.test(value)
}
