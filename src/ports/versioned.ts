/**
 * Values with a schema and a version. Each stored value carries its version, and readers upgrade older ones, so that old and
 * new processes can run side by side during a rolling deploy.
 */
import { errorMessage } from '../errors/describe-error.ts'
import { FormatTooNewError, isHoldfastError, SchemaMismatchError } from '../errors.ts'
import { requireInteger } from './arguments.ts'
import type { MisuseContext } from './options/misuse.ts'
import { parseWith, requireSchema, type Versioned } from './schema.ts'
import { checkedEncoder } from './values/checked-encoder.ts'
import { type Codec, requireCodec } from './values/codec.ts'
import { createSerializer } from './values/serializer.ts'
import { requireUpgrade, resolveUpgrades } from './values/upgrades.ts'

export interface StoredValue {
  readonly version: number
  /** A JSON value. */
  readonly value: unknown
  /** The value is in a codec's form, so a process without the codec cannot read it. */
  readonly codec?: true
}

export interface VersionedOptions<Value, Input = unknown> extends Versioned<Value, Input> {
  /** `lossless` from `holdfast/codecs` keeps `Date`, `Map`, `Set`, `bigint` and bytes. Default: JSON. */
  readonly codec?: Codec | undefined
}

export interface VersionedValues<Value, Input = Value> {
  /**
   * Copies the value within the call, and accepts only what `read` will accept.
   * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, or cannot be encoded.
   */
  store(value: Input): Promise<StoredValue>
  /** Gives a new copy each time. @throws {SchemaMismatchError | FormatTooNewError} */
  read(stored: StoredValue): Promise<Value>
}

const versionMax = 1_000_000

/** @param subject for messages: `the configuration "pricing"`. @throws {InvalidArgumentError} */
export function requireVersioned(subject: string, options: VersionedOptions<unknown>): void {
  const { schema, codec, version = 1, upgrade } = options
  requireCodec(`codec of ${subject}`, codec)
  requireSchema(`schema of ${subject}`, schema)
  requireInteger(`version of ${subject}`, version, 1, versionMax)
  requireUpgrade(subject, version, upgrade)
}

/** The options must have passed `requireVersioned`. */
export function versionedValues<Value, Input = Value>(
  context: MisuseContext,
  subject: string,
  options: VersionedOptions<Value, Input>,
): VersionedValues<Value, Input>
export function versionedValues(
  context: MisuseContext,
  subject: string,
  options: VersionedOptions<unknown>,
): VersionedValues<unknown> {
  const { schema, codec, version: currentVersion = 1 } = options
  const upgrades = resolveUpgrades(context, subject, options)
  const values = createSerializer(context, subject, codec)
  const encode = checkedEncoder(context, subject, options)

  function decodeAndUpgrade(stored: StoredValue): unknown {
    const { version, value } = stored
    if (stored.codec && codec === undefined) {
      throw new FormatTooNewError(`${subject} was stored with a codec; set the same codec here`)
    }
    if (version === currentVersion) return values.decode(value)
    const read = upgrades.get(version)
    if (read !== undefined) return read(values.decode(value))
    const message = `${subject} is stored in version ${version}`
    if (version > currentVersion)
      throw new FormatTooNewError(`${message}; this process knows ${currentVersion}`)
    throw new SchemaMismatchError(`${message}, and \`upgrade\` has no function for it`)
  }

  return {
    async store(value) {
      const { text, needsCodec } = await encode(value)
      return {
        version: currentVersion,
        value: JSON.parse(text),
        ...(needsCodec && { codec: true }),
      }
    },
    async read(stored) {
      try {
        return await parseWith(schema, decodeAndUpgrade(stored), subject)
      } catch (cause) {
        if (isHoldfastError(cause)) throw cause
        throw new SchemaMismatchError(`${subject} cannot be read: ${errorMessage(cause)}`, {
          cause,
        })
      }
    },
  }
}
