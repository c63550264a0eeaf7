/**
 * Keeps the application's data out of logs, where an engine or a library has put it into an error: as a quotation in the
 * message, or as a property such as the statement with its values.
 */

/** Each pattern has one group, which stays. Every pattern runs in linear time. */
const quotations: readonly (readonly [pattern: RegExp, replacement: string])[] = [
  // JavaScript and Node
  [
    /(Unexpected token) '.{1,2}', (?:\.\.\.)?".{0,60}"(?:\.\.\.)? is not valid JSON/gs,
    '$1: the text is not valid JSON',
  ],
  [/(Cannot convert) .{1,200}? to a BigInt/g, '$1 *** to a BigInt'],
  [/(Received type \w{1,10}) \(.{0,200}\)/g, '$1'],
  [/(Cannot create property '.{0,200}?' on \w{1,10}) '.*/gs, '$1 ***'],
  [/(Cannot assign to read only property '.{0,200}?' of string) '.*/gs, '$1 ***'],
  [/(Cannot use 'in' operator to search for '.{0,200}?' in) .*/gs, '$1 ***'],
  [/(Iterator value) .{1,4000} is not an entry object/gs, '$1 *** is not an entry object'],
  // Postgres
  [/(invalid input (?:syntax|value) for [\w ."]{1,100}: )".*/gs, '$1***'],
  [/((?:malformed \w{1,10} literal|value out of range): )".*/gs, '$1***'],
  [/(value) ".{1,200}" is out of range/g, '$1 *** is out of range'],
  [/(Key \([^=]{1,200}\)=)\(.{0,1000}\)(?= (?:already|is not|is still|conflicts))/g, '$1(***)'],
  [/(Failing row contains) \(.*/gs, '$1 (***)'],
  [/(at or near )"E?'.*/gs, '$1a string'],
  // MySQL and MariaDB
  [/(Duplicate entry) '.{0,400}' for key/gs, "$1 '***' for key"],
  [/([Ii]ncorrect \w{1,20} value:) '.{0,400}'(?= for |$)/gs, "$1 '***'"],
  [/(syntax to use near '[^']{0,100})'.{0,200}' at line/gs, "$1***' at line"],
  // Redis
  [/(with args beginning with:) .*/g, '$1 ***'],
  // Drizzle
  [/(\nparams:) .*/gs, '$1 ***'],
]

const suspicious = /["'(]|BigInt|params:|Iterator value/

/** Removes the values that well-known messages of engines and libraries quote. */
export function withoutQuotedValues(message: string): string {
  if (!suspicious.test(message)) return message
  return quotations.reduce((text, [pattern, by]) => text.replace(pattern, by), message)
}

/** By one of these, an error is that of a client: mysql2, pg, postgres.js, an ORM, ioredis, an HTTP client, `URL` or devalue. */
const clientFields = [
  'sql',
  'sqlMessage',
  'severity',
  'query',
  'command',
  'config',
  'meta',
  'input',
  'root',
]

/** What the error of a client may print. */
const printedFields = new Set([
  'name',
  'code',
  'errno',
  'syscall',
  'sqlState',
  'severity',
  'schema',
  'table',
  'column',
  'constraint',
  'routine',
  'status',
  'statusCode',
  'cause',
])
const causesMax = 8

/**
 * Prepares the cause of a Holdfast error for `console.error` and for loggers, which print it whole. The other properties of a
 * client's error become non-enumerable, so code can still read them. Never throws.
 */
export function concealValues(cause: unknown, depth = 0): void {
  if (typeof cause !== 'object' || cause === null || depth > causesMax) return
  try {
    const error = cause as Error
    if (typeof error.message !== 'string') return
    if (clientFields.some((field) => Object.hasOwn(error, field))) {
      for (const field of Object.keys(error))
        if (!printedFields.has(field)) Reflect.defineProperty(error, field, { enumerable: false })
    }
    if (error.name === 'SyntaxError') removeQuotation(error)
    concealValues(error.cause, depth + 1)
  } catch {
    // A getter or a proxy threw, and will do the same to whoever prints it.
  }
}

/** No program depends on the piece of its input that `JSON.parse` quotes. */
function removeQuotation(error: Error): void {
  const { message, stack = '' } = error
  const shown = withoutQuotedValues(message)
  if (shown === message) return
  Reflect.set(error, 'message', shown)
  Reflect.set(error, 'stack', stack.replace(message, shown))
}
