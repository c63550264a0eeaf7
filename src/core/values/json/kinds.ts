/**
 * The kinds of values that are kept although JSON does not have them. Their names are a stored format.
 */

export interface Kind {
  /** Whether `json`, which is what `JSON.stringify` writes, is enough for `fromJson`. */
  isInJson?(value: never, json: unknown): boolean
  fromJson?(json: never): unknown
  /** For a value that JSON does not hold. The content may have other kinds in it. */
  toContent?(value: never): unknown
  fromContent?(content: never): unknown
}

interface Globals {
  readonly Buffer?: { isBuffer(value: unknown): boolean; from(bytes: unknown[]): Uint8Array }
  readonly Temporal?: Record<string, { from(text: string): unknown } | undefined>
}

/** Not imports: this file also runs in browsers. */
const globals = globalThis as unknown as Globals

/** Parsing takes more than linear time, and the text may come from the network. */
export const bigintDigitsMax = 10_000

function text(json: unknown): string {
  if (typeof json === 'string') return json
  throw new TypeError('an annotation expects text')
}

/** A constructor would take a number for a length to allocate. */
function list(json: unknown): never[] {
  if (Array.isArray(json)) return json as never[]
  throw new TypeError('an annotation expects a list')
}

/** Calls carry a bigint as `{ $bigint: digits }`. */
function toBigint(json: string | { readonly $bigint: string }): bigint {
  const digits = text(typeof json === 'string' ? json : json.$bigint)
  if (digits.length <= bigintDigitsMax && /^-?\d+$/.test(digits)) return BigInt(digits)
  throw new TypeError('an annotation expects the digits of an integer')
}

const bytesOf = (base64: unknown): ArrayBuffer => Uint8Array.fromBase64(text(base64)).buffer

const typedArrayNames = [
  'Int8Array',
  'Uint8Array',
  'Uint8ClampedArray',
  'Int16Array',
  'Uint16Array',
  'Int32Array',
  'Uint32Array',
  'Float16Array',
  'Float32Array',
  'Float64Array',
  'BigInt64Array',
  'BigUint64Array',
]

function typedArray(name: string): Kind {
  const fromContent = (elements: unknown): unknown =>
    Reflect.get(globalThis, name).from(list(elements))
  return {
    isInJson: (array: Float64Array, json) => json === array && array.every(isJsonNumber),
    fromJson: (json: object) => fromContent(Object.values(json)),
    toContent: (array: Float64Array) => Array.from(array),
    fromContent,
  }
}

const temporalNames = [
  'Duration',
  'Instant',
  'PlainDate',
  'PlainDateTime',
  'PlainMonthDay',
  'PlainTime',
  'PlainYearMonth',
  'ZonedDateTime',
]

function temporal(name: string): Kind {
  return {
    isInJson: () => true,
    // Without the global, it is an instance of a library's class, and gives its `toJSON()`.
    fromJson: (json: string) => globals.Temporal?.[name]?.from(text(json)) ?? json,
  }
}

export const kinds: ReadonlyMap<string, Kind> = new Map<string, Kind>([
  ['undefined', { toContent: () => null, fromContent: () => undefined }],
  [
    'number',
    {
      toContent: (number: number) => (Object.is(number, -0) ? '-0' : `${number}`),
      fromContent: (content: string) => Number(text(content)),
    },
  ],
  ['bigint', { fromJson: toBigint, toContent: String, fromContent: toBigint }],
  [
    'Date',
    {
      // A program may have replaced `toJSON`.
      isInJson: (date: Date, json) =>
        typeof json === 'string' && json.endsWith('Z') && Date.parse(json) === date.getTime(),
      fromJson: (json: string) => new Date(text(json)),
      toContent: (date: Date) => date.getTime(),
      fromContent: (ms: number) => new Date(Number(ms)),
    },
  ],
  [
    'Map',
    {
      toContent: (map: Map<unknown, unknown>) => [...map],
      fromContent: (entries: unknown) => new Map(list(entries)),
    },
  ],
  [
    'Set',
    {
      toContent: (set: Set<unknown>) => [...set],
      fromContent: (members: unknown) => new Set(list(members)),
    },
  ],
  [
    'RegExp',
    {
      toContent: ({ source, flags }: RegExp) => [source, flags],
      fromContent: ([source, flags]: string[]) => new RegExp(text(source), text(flags)),
    },
  ],
  ['URL', { isInJson: () => true, fromJson: (json: string) => new URL(text(json)) }],
  [
    'URLSearchParams',
    { toContent: String, fromContent: (query: string) => new URLSearchParams(text(query)) },
  ],
  [
    'Buffer',
    {
      isInJson: (_, json) => Array.isArray(Object(json).data),
      fromJson: ({ data }: { data: unknown }) => toBuffer(list(data)),
      toContent: (buffer: Uint8Array) => Array.from(buffer),
      fromContent: (bytes: unknown) => toBuffer(list(bytes)),
    },
  ],
  [
    'ArrayBuffer',
    { toContent: (buffer: ArrayBuffer) => new Uint8Array(buffer).toBase64(), fromContent: bytesOf },
  ],
  [
    'DataView',
    {
      toContent: ({ buffer, byteOffset, byteLength }: DataView) =>
        new Uint8Array(buffer, byteOffset, byteLength).toBase64(),
      fromContent: (base64: string) => new DataView(bytesOf(base64)),
    },
  ],
  ...typedArrayNames.map((name) => [name, typedArray(name)] as const),
  ...temporalNames.map((name) => [`Temporal.${name}`, temporal(name)] as const),
])

const toBuffer = (bytes: number[]): Uint8Array =>
  globals.Buffer?.from(bytes) ?? Uint8Array.from(bytes)

export const isJsonNumber = (number: unknown): boolean =>
  Number.isFinite(number) && !Object.is(number, -0)

/** `Object` for a plain object and for most instances. Not `instanceof`: values also come from other realms, such as Jest's. */
export function kindNameOf(value: object): string {
  if (Object.getPrototypeOf(value) === Date.prototype) return 'Date'
  const name = Object.prototype.toString.call(value).slice(8, -1)
  return name === 'Uint8Array' && globals.Buffer?.isBuffer(value) ? 'Buffer' : name
}

export function isPlainObject(value: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) return true
  return Object.getPrototypeOf(prototype) === null
}
