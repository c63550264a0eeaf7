/**
 * Values with a schema and a version. Each stored value carries its version, and readers upgrade older ones, so that old and
 * new processes can run side by side during a rolling deploy.
 *
 * A stored value is the schema's input. Reading decodes it, upgrades it to the current version, and applies the schema, which
 * gives the output. The two differ if the schema has defaults or transforms. Storing an output as if it were an input would
 * apply a transform twice, so `SchemaUpdate` finds the input that belongs to a changed output.
 *
 * Example of a rolling deploy: version 1 is `{ euros: 2 }`, and version 2 is `{ cents: 200 }`. While old processes run, new
 * ones have `version: 2` and `writeVersion: 1`. They store `{ cents: 200 }` through `downgrade` as `{ euros: 2 }` with version
 * 1, which old processes read as it is, and new ones through `upgrade`.
 */
import { errorMessage } from '../errors/describe-error.ts'
import {
  FormatTooNewError,
  InvalidArgumentError,
  isHoldfastError,
  SchemaMismatchError,
} from '../errors/errors.ts'
import { requireFunction, requireInteger } from '../options/arguments.ts'
import { checkedEncoder } from './checked-encoder.ts'
import { type Codec, requireCodec } from './codec.ts'
import { isSameValue } from './same-value.ts'
import { parseWith, requireSchema, type Versioned } from './schema.ts'
import { createSerializer, type EncodedValue } from './serializer.ts'
import { SchemaUpdate, type Written } from './updates/update.ts'
import { canUpgrade, requireUpgrade, resolveUpgrades } from './upgrades.ts'

export interface StoredValue {
  readonly version: number
  /** A JSON value. */
  readonly value: unknown
  /** The annotations that restore what JSON does not have. */
  readonly types?: string
  /** The value is in a codec's form, so a process without the codec cannot read it. */
  readonly codec?: true
}

export interface VersionedOptions<Value, Input = unknown> extends Versioned<Value, Input> {
  /** Replaces the default encoding, such as to keep your own classes. */
  readonly codec?: Codec | undefined
}

/** For features whose values every process must be able to read. */
export interface WriteVersionOptions<Value> {
  /**
   * The version in which values are stored. Keep the previous one until no process of that version runs or may be rolled back
   * to. Default: `version`.
   */
  readonly writeVersion?: number | undefined
  /** Converts a value to the form of `writeVersion`. Default: it is stored as given. */
  downgrade?(value: Value): unknown
}

interface ValueOptions<Value, Input>
  extends VersionedOptions<Value, Input>,
    WriteVersionOptions<Value> {
  /** Values that were read are never written back, so one that is stored as given can be taken to have the older form. */
  readonly isAppendOnly?: boolean
}

export interface VersionedValues<Value, Input = Value> {
  /**
   * Copies the value within the call, and accepts only what `read` will accept.
   * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, or cannot be encoded.
   */
  store(value: Input): Promise<StoredValue>
  /** Gives a new copy each time. @throws {SchemaMismatchError | FormatTooNewError} */
  read(stored: StoredValue): Promise<Value>
  /**
   * Reads a value in order to change it.
   * @param stored none if there is no value yet, and several after concurrent writes, which `merge` then combines.
   */
  beginUpdate(
    stored: readonly StoredValue[],
    merge?: (one: Value, other: Value) => Value,
  ): Promise<ValueUpdate<Value, Input>>
}

export interface ValueUpdate<Value, Input = Value> {
  /** For the user's function, which may mutate it. */
  readonly value: Value | undefined
  /**
   * Encodes that function's result. A member that it left alone keeps its stored form, and the others are the schema's input.
   * @param keepsUnknown members that only another schema knows stay. Default true.
   * @throws {SchemaMismatchError | InvalidArgumentError}
   */
  write(result: Input, keepsUnknown?: boolean): Promise<Written<StoredValue, Value>>
}

const versionMax = 1_000_000

/** @param subject for messages: `the configuration "pricing"`. @throws {InvalidArgumentError} */
export function requireVersioned(subject: string, options: ValueOptions<unknown, unknown>): void {
  const { schema, codec, version = 1, upgrade, writeVersion = version, downgrade } = options
  requireCodec(`codec of ${subject}`, codec)
  requireSchema(`schema of ${subject}`, schema)
  requireInteger(`version of ${subject}`, version, 1, versionMax)
  requireUpgrade(subject, options)
  requireInteger(`writeVersion of ${subject}`, writeVersion, 1, version)
  if (downgrade !== undefined) requireFunction(`downgrade of ${subject}`, downgrade)
  if (writeVersion === version || canUpgrade(upgrade, writeVersion)) return
  throw new InvalidArgumentError(
    `writeVersion of ${subject} is ${writeVersion}; expected a version that \`upgrade\` has a function for`,
  )
}

/** The options must have passed `requireVersioned`. */
export function versionedValues<Value, Input = Value>(
  subject: string,
  options: ValueOptions<Value, Input>,
): VersionedValues<Value, Input>
export function versionedValues(
  subject: string,
  options: ValueOptions<unknown, unknown>,
): VersionedValues<unknown> {
  const { schema, codec, version: currentVersion = 1, writeVersion = currentVersion } = options
  const upgrades = resolveUpgrades(options)
  const values = createSerializer(subject, codec)
  const encode = checkedEncoder(subject, options)
  // The schema describes only the current version. `writeOlder` validates an older form by reading it back.
  const encodeOlder = checkedEncoder(subject, { codec })

  const decode = (stored: StoredValue): unknown =>
    stored.types === undefined ? values.decode(stored.value) : values.parse(toEncoded(stored))

  function decodeAndUpgrade(stored: StoredValue): unknown {
    const { version } = stored
    if (stored.codec && codec === undefined) {
      throw new FormatTooNewError(`${subject} was stored with a codec; set the same codec here`)
    }
    if (version === currentVersion) return decode(stored)
    const read = upgrades.get(version)
    if (read !== undefined) return read(decode(stored))
    const message = `${subject} is stored in version ${version}`
    if (version > currentVersion)
      throw new FormatTooNewError(`${message}; this process knows ${currentVersion}`)
    throw new SchemaMismatchError(`${message}, and \`upgrade\` has no function for it`)
  }

  async function read(stored: StoredValue): Promise<unknown> {
    try {
      return await parseWith(schema, decodeAndUpgrade(stored), subject)
    } catch (cause) {
      if (isHoldfastError(cause)) throw cause
      throw new SchemaMismatchError(`${subject} cannot be read: ${errorMessage(cause)}`, { cause })
    }
  }

  const readBack = async (stored: StoredValue): Promise<Written<StoredValue>> => ({
    stored,
    value: await read(stored),
  })
  const storeCurrent = async (value: unknown): Promise<StoredValue> =>
    toStored(currentVersion, await encode(value))
  const writeOlder = async (older: unknown): Promise<Written<StoredValue>> =>
    readBack(toStored(writeVersion, await encodeOlder(older)))

  /** Stores a value in `writeVersion`, which is below the current version. */
  async function storeOlder(value: unknown): Promise<StoredValue> {
    const { downgrade, isAppendOnly } = options
    if (downgrade !== undefined) return storeDowngraded(await storeCurrent(value), downgrade)
    const { stored } = await writeOlder(value)
    if (isAppendOnly) return stored
    // Without `downgrade`, the value is stored as given, under the older version. It may have the current form, as after an
    // update, and every reader would then upgrade it a second time. That is harmless only if `upgrade` merely adds members.
    if (isContained(decode(stored), decodeAndUpgrade(stored))) return stored
    throw new InvalidArgumentError(
      `${subject} would be changed by \`upgrade\` when it is read; with writeVersion ${writeVersion}, expected the option downgrade`,
    )
  }

  /** @param current the value, already validated and encoded in the current version. It is not stored. */
  async function storeDowngraded(
    current: StoredValue,
    downgrade: (value: unknown) => unknown,
  ): Promise<StoredValue> {
    const output = await read(current)
    const input = decodeAndUpgrade(current)
    if (isSameValue(input, output)) return (await writeOlder(downgrade(output))).stored
    // `downgrade` takes the schema's output, but the store must hold an input. `SchemaUpdate` tries several forms, and keeps
    // the one that reads back closest to `output`. It gets a second copy of the input, because `downgrade` may mutate it.
    const update = new SchemaUpdate(subject, [{ input, output }], () => output)
    return (await update.writeOlder(decodeAndUpgrade(current), downgrade, writeOlder)).stored
  }

  const store = writeVersion === currentVersion ? storeCurrent : storeOlder
  const write = async (input: unknown): Promise<Written<StoredValue>> =>
    readBack(await store(input))

  async function beginUpdate(
    stored: readonly StoredValue[],
    merge: (one: unknown, other: unknown) => unknown = (one) => one,
  ): Promise<ValueUpdate<unknown>> {
    const outputs = await Promise.all(stored.map(read))
    const combine = (): unknown =>
      outputs.length === 0 ? undefined : outputs.reduce((one, other) => merge(one, other))
    if (schema === undefined) return { value: combine(), write }
    const parsed = stored.map((one, at) => ({ input: decodeAndUpgrade(one), output: outputs[at] }))
    // Most schemas only validate. Their output is also their input, so the result of the update can be stored as it is.
    if (parsed.every(({ input, output }) => isSameValue(input, output)))
      return { value: combine(), write }
    const update = new SchemaUpdate(subject, parsed, combine)
    return {
      value: update.value,
      write: (result, keepsUnknown = true) => update.write(result, write, keepsUnknown),
    }
  }

  return { store, read, beginUpdate }
}

const toStored = (version: number, { text, types, needsCodec }: EncodedValue): StoredValue => ({
  version,
  value: JSON.parse(text),
  ...(types !== undefined && { types }),
  ...(needsCodec && { codec: true }),
})

export const toEncoded = ({ value, types, codec }: StoredValue): EncodedValue => ({
  text: JSON.stringify(value),
  types,
  needsCodec: codec,
})

/** Whether `whole` differs from `part` only by further properties, at any depth. */
function isContained(part: unknown, whole: unknown): boolean {
  if (isSameValue(part, whole)) return true
  const isComparable = Array.isArray(part)
    ? Array.isArray(whole) && whole.length === part.length
    : [part, whole].every((value) => Object.prototype.toString.call(value) === '[object Object]')
  return (
    isComparable &&
    Object.entries(part as object).every(([key, member]) =>
      isContained(member, Reflect.get(whole as object, key)),
    )
  )
}
