/**
 * Removes credentials from free text that goes into an error, a log line or a stored failure reason.
 *
 * It recognises a secret by its form or by the name in front of it. A bare secret in free text cannot be recognised, so
 * code must not put one there. Every pattern runs in linear time.
 *
 * `redact` applies the patterns below one after another. Most have the name or prefix in their first group, which is kept, and
 * the secret after it, which becomes `***`. Two rules hold for any change:
 *
 * - Every text that a pattern matches must also match `suspicious`, or the pattern is skipped.
 * - The order matters. `schemeHeader` turns `Authorization: NTLM abc` into `Authorization: NTLM ***` before `unquoted` sees it,
 *   which would otherwise hide the scheme and leave `abc`.
 *
 * Where a secret and ordinary text look alike, `hideUrlPassword` and `hideUnquotedValue` guess, and list their cases.
 */

const hidden = '***'

/** The names of secrets that a person chooses, whose value may therefore be an ordinary word. */
const passwordWords =
  'pass(?:word|wd|phrase|code)(?:[-_]?(?:hash|confirmation))?|pwd|(?<![a-z])pass|(?:db|smtp|mail|user|admin|root|pg)pass'
const chineseWords = '密[码碼钥鑰]|[秘私][钥鑰]|口令|令牌'
const secretWords = `${passwordWords}|${chineseWords}|secret(?:[-_]?key(?:[-_]?base)?)?|token|(?:api|access|private|account|signing|encryption|master|subscription)[-_]?key|authorization|credentials?|signature|cookie`

const secretName = new RegExp(`(?:${secretWords})$|^(?:auth|sig)$`, 'i')
const passwordName = new RegExp(`^(?:${passwordWords})$`, 'i')

/** The user information of a URL. A password that was not percent-encoded may contain `@`, `/`, `#` or `?`. */
const urlPassword = /(\b[a-z][a-z\d+]{0,20})?:\/\/([^\s:/?#]{0,256}):([^\s"]{1,1024})@/gi
/** A token in place of a user name, as NATS and Git hosts take it. */
const urlToken = /(:\/\/)[^\s:/?#@"]{1,1024}@/g

/** In single or double quotes. Those may be escaped themselves, as in JSON within JSON. */
const quotedValue = String.raw`\\"(?:[^"\\]|\\[^"]){0,1024}(?:\\")?|"(?:[^"\\]|\\.){0,1024}"?|'(?:[^'\\]|\\.){0,1024}'?`

/** `password=…`, as in query strings, connection strings and environments. */
const assigned = new RegExp(
  String.raw`((?:${secretWords}|\b(?:auth|sig)|[?&]key)(?:=(?![=>])|%3D))(${quotedValue}|[^\s&;,'"]+)`,
  'gi',
)
/** `"password": "…"`, as in JSON, YAML, TOML and what `util.inspect` prints. */
const quoted = new RegExp(
  String.raw`((?:${secretWords}|\bauth)\\?["']?(?:[ \t]{0,8}(?::|=>|=)[ \t]{0,8}\[? ?))(${quotedValue})`,
  'gi',
)
/** `"password": 123456`. */
const numeric = new RegExp(String.raw`((?:${secretWords})\\?" ?: ?)(\d{4,})(?= ?[,}\n])`, 'gi')
/**
 * `password: …` and `--password …`, which also occur in sentences. The groups are the name, the separator, the value, and the
 * word after the value with its leading space. That word is in a lookahead, so it can still start the next match.
 */
const unquoted = new RegExp(
  String.raw`(${secretWords})(:[ \t]{1,8}|[ \t]{1,8}[:=][ \t]{1,8}|(?<=--[\w-]{1,40}) (?!-)|(?<=(?<![\w:/.-])(?:password|passwd|(?:x-)?api[-_]?key)):)([^\s,;"'\\{}[\]()<](?:[^\s,;"}]|[,;](?=\w)){0,1024})(?=( [^\s=]{1,40}(?!\S))?)`,
  'gi',
)
/** `密码：…`. Chinese has no spaces, so the value ends where ASCII does. `密码：不能为空` is a sentence. */
const inChineseText = new RegExp(
  String.raw`((?:${chineseWords})[ \t]{0,8}[:=：＝是为為]|(?:${secretWords})[：＝])([ \t]{0,8}[“‘「]?)(?!["']\*{3})[\x21-\x7e]{1,1024}`,
  'gi',
)
/** `fetch` quotes a value that it refuses, such as a key with a line break, but not the name of its header. */
const refusedHeader = /(Headers\.\w{1,20}: ")[\s\S]*?(?=" is an invalid header |$)/g
/** `dbPass`, whose end cannot be told from that of `bypass` without its case. */
const camelCasePass =
  /([a-z]Pass\\?["']?(?:=|: ?))(?:(\\?["'])[^"'\\]{0,1024}|[^\s&;,"'}]{4,1024})/g
const xmlElement = new RegExp(`(<[\\w:-]{0,40}(?:${secretWords})>)[^<]{1,1024}(?=</)`, 'gi')
const sqlPassword = /\b((?:IDENTIFIED (?:WITH \w{1,40} )?BY|PASSWORD) )'[^']{0,1024}'/g
/** The connection strings of Go's MySQL driver. */
const dsnPassword = /(\w:)[^\s:@]{1,256}(?=@(?:tcp|unix)\()/g
const curlUser = /((?<!\S)(?:-u|--user) ["']?[\w.@-]{1,256}:)[^\s"']+/g

/** These headers have a list of parameters, any of which may be the credential. */
const listHeader =
  /(authorization: ?(?:Digest|OAuth|AWS4-[\w-]{1,40}) |cookie: ?(?=[\w.-]{1,100}=))[^\r\n]+/gi
/** After the name of the header and a scheme, a value of any length and alphabet is a credential. */
const schemeHeader =
  /(authorization[:=] ?(?:Bearer|Basic|Token|Bot|Api-?Key|Key|Negotiate|NTLM|DPoP|JWT|(?=[\w-]{1,30} [A-Za-z]{0,64}[\d+/=_~])[A-Za-z-]{1,30})) [\w+/=.:~-]+/gi
const bearerToken = /\b(Bearer|Basic) (?=[A-Za-z]{0,64}[\d+/=._~-])[\w+/=.~-]{12,}/g
const jsonWebToken = /(?<![\w-])eyJ[\w-]{8,2048}\.[\w-]{8,8192}\.[\w-]*/g
/** The secrets of webhooks, and the keys of Stripe, GitHub, GitLab and Slack. */
const prefixedKey =
  /\b(?:whsec_[\w+/=]+|(?:[sr]k_(?:live|test)_|gh[pousr]_|github_pat_|glpat-|xox[abprs]-)[\w-]{16,})/g
const privateKey = /-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----[\w\s+/=\\:,]*/g

/** Most texts have none of these, and cost one search. */
const suspicious =
  /@|pass|pwd|secret|token|key|auth|credential|sig|cookie|bearer |basic |identified |-u |--user |eyJ|whsec_|k_live_|k_test_|gh[pousr]_|_pat_|glpat-|xox|Headers\.|[码碼钥鑰令]/i

/** Replaces passwords in URLs, named secrets, bearer tokens and private keys with `***`. */
export function redact(text: string): string {
  if (!suspicious.test(text)) return text
  return text
    .replace(privateKey, hidden)
    .replace(refusedHeader, `$1${hidden}`)
    .replace(urlPassword, hideUrlPassword)
    .replace(urlToken, `$1${hidden}@`)
    .replace(listHeader, `$1${hidden}`)
    .replace(schemeHeader, `$1 ${hidden}`)
    .replace(assigned, hideValue)
    .replace(numeric, hideValue)
    .replace(quoted, hideQuotedValue)
    .replace(unquoted, hideUnquotedValue)
    .replace(inChineseText, `$1$2${hidden}`)
    .replace(camelCasePass, `$1$2${hidden}`)
    .replace(xmlElement, `$1${hidden}`)
    .replace(sqlPassword, `$1'${hidden}'`)
    .replace(dsnPassword, `$1${hidden}`)
    .replace(curlUser, `$1${hidden}`)
    .replace(bearerToken, `$1 ${hidden}`)
    .replace(jsonWebToken, hidden)
    .replace(prefixedKey, hidden)
}

/** Whether a field or header of this name holds a credential. */
export function isSecretName(name: string): boolean {
  return secretName.test(name) || /[a-z]Pass$/.test(name)
}

/**
 * Tells a password from a port that is followed by a later `@`. `password` is the text between the colon and that `@`. It is
 * taken for a port only if it starts with 1 to 5 digits, and what follows them decides:
 *
 *   http://shop:8080/users/ann@example.com         kept: a path or query, in a web URL
 *   redis://app:19/letmein@cache                   hidden: the URL of an engine has no `@` in its path
 *   postgres://db:5432/shop?user=ann@example.com   kept: a query parameter, in any URL
 *   redis://a:6379,redis://b:letmein@c             punctuation ends the first URL, and only `b:letmein` is hidden
 */
function hideUrlPassword(all: string, scheme = '', user: string, password: string): string {
  const isWeb = /^(?:https?|wss?|webpack|file|)$/i.test(scheme)
  const afterDigits = /^\d{1,5}([/?#',;)])/.exec(password)?.[1] ?? ''
  const isPort = isWeb ? /[/?',;)]/.test(afterDigits) : /[',;)]/.test(afterDigits)
  const hasPath = isPort || (afterDigits !== '' && /[?&][\w-]+=/.test(password))
  // A second URL in a list may still have a password.
  const next = password.indexOf('://')
  if (hasPath && next < 0) return all
  if (hasPath) return `${scheme}://${user}:${password.slice(0, next + 3)}${hidden}@`
  return `${scheme}://${user}:${hidden}@`
}

function hideValue(all: string, name: string, value: string): string {
  return isFencingToken(name, value) ? all : name + hidden
}

function hideQuotedValue(all: string, name: string, value: string): string {
  const quote = value.slice(0, value.startsWith('\\') ? 2 : 1)
  return isFencingToken(name, value) ? all : `${name}${quote}${hidden}${quote}`
}

/** A word as it occurs in a sentence, the name of an error class, or a code such as `ENOENT`. */
const plainWord = /^[A-Z]?[a-z'’-]{1,20}[.:!?)]?$|^[A-Za-z]*Error:?$|^E[A-Z]{3,12}[:,]?$/
/** These describe a secret, and are never taken for one. */
const stateWord =
  /^(?:required|missing|invalid|incorrect|wrong|expired|empty|undefined|null|none|true|false|yes|no|not|mismatch|unknown|ok|done|failed|string)\W?$/i
const numberOrForeignWord = /^(?:\d{1,3}\W?$|[^\x21-\x7e])/
const authorizationScheme = /^authorization$/i

/**
 * Tells a secret from a sentence that happens to follow its name. The value is hidden unless a rule keeps it:
 *
 *   password: hunter2                 hidden: not a plain word
 *   password: letmein                 hidden: a plain word, but no other word follows
 *   password: letmein for user ann    hidden: `for`, `at`, `on`, `from`, `and` or another name ends a lower-case value
 *   password: must have a digit       kept: a plain word that any other word follows
 *   token: revoked                    kept: ends in -ed or -ing, and the name is not one of `passwordWords`
 *   password: required                kept: a `stateWord`
 *   password: 8 characters at least   kept: up to three digits, or a first character outside ASCII
 *
 * So a password that is a plain word stays visible in the middle of a sentence.
 */
function hideUnquotedValue(
  all: string,
  name: string,
  separator: string,
  value: string,
  nextWord: string | undefined,
): string {
  // The next word may be the next name, as in `password: letmein port: 25`.
  const endsHere = /^ (?:for|at|on|from|and|\S+:)$/.test(nextWord ?? '') && /^[a-z]/.test(value)
  const isAlone = nextWord === undefined || endsHere
  const isParticiple = /(?:ed|ing)\W?$/.test(value) && !passwordName.test(name)
  const isSentence = plainWord.test(value)
    ? !isAlone || isParticiple
    : numberOrForeignWord.test(value)
  const isScheme = authorizationScheme.test(name) && nextWord === ` ${hidden}`
  if (isSentence || isScheme || stateWord.test(value) || isFencingToken(name, value)) return all
  return name + separator + hidden
}

/** A fencing token is a number, and no secret. */
function isFencingToken(name: string, value: string): boolean {
  return /token\W*$/i.test(name) && /^\\?["']?\d{1,19}\W{0,2}$/.test(value)
}
