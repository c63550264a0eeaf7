/**
 * Serialization of the payloads of queues and topics, with schema, codec and version.
 *
 * Each message names the form of its payload in a header, and a consumer returns what it cannot read to the queue. So
 * old and new processes run side by side during a rolling deploy. The forms, for version 2:
 *
 * - `2`: JSON, or the output of a byte codec such as Avro.
 * - `2+codec`: JSON that a value codec has changed, which a process without the codec must not read.
 * - `2+bytes`: the output of a byte codec inside a JSON string. It occurs only in outbox rows, and the relay unwraps
 *   it.
 *
 * Schemas and byte codecs may be asynchronous, but rarely are. To save a promise for each message, the functions here
 * return one only if the schema or codec does.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isHoldfastError,
  SchemaMismatchError,
} from '../../../core/errors/errors.ts'
import { isBinary } from '../../../core/ports/data/byte-text.ts'
import { isEncrypted } from '../../../core/ports/data/encryption.ts'
import { messageDigest } from '../../../core/ports/data/message-digest.ts'
import type { QueueMessage } from '../../../core/ports/queue-store.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { type ByteCodec, isByteCodec } from '../../../core/values/byte-codec.ts'
import { checkedEncoder } from '../../../core/values/checked-encoder.ts'
import type { OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import { hasContent } from '../../../core/values/json/annotations.ts'
import { jsonForOthers } from '../../../core/values/json/encode.ts'
import { joinTypes, parseValue, splitTypes } from '../../../core/values/json/text.ts'
import { parseMaybeAsync } from '../../../core/values/schema.ts'
import type { EncodedValue } from '../../../core/values/serializer.ts'
import { resolveUpgrades } from '../../../core/values/upgrades.ts'
import type { VersionedOptions } from '../../../core/values/versioned.ts'
import {
  type PayloadOptions,
  readBytes,
  readJson,
  toBuffer,
  writeBytes,
} from '../dispatch/body-formats.ts'
import { createPaging } from '../dispatch/body-pages.ts'

/** Holds the form of the payload: its version, and `+codec` if a codec has changed it. Absent: `1`. */
export const versionHeader = 'holdfast-version'
/** A process without a codec takes a form with this mark for an unknown version. */
const codecMark = '+codec'
/** Only in the rows of an outbox: the payload is the body of a byte codec, as a JSON string. */
const bytesMark = '+bytes'

/** A payload as it is stored. `encode` passes one through, so a relay can forward what it could not have written. */
class StoredBody {
  readonly text: string
  readonly form: string

  constructor(text: string, form: string) {
    this.text = text
    this.form = form
  }
}

export type Body = StoredBody
/** Shared, because on a singleton node the queue may come from another copy of the package. */
export const Body: typeof StoredBody = processWide('payloads.Body', () => StoredBody)

/** Selects the overload for an explicit payload type that storing changes: see `OnlyIfStoringChanges`. */
export type OnlyIfChanged<Payload> = unknown extends Payload
  ? [never]
  : OnlyIfStoringChanges<Payload>

type EncodedMessage = Pick<QueueMessage, 'id' | 'body' | 'headers'>

export interface Payloads<Payload> {
  /** The form of what this process sends as plain JSON. */
  readonly plainForm: string
  /** Set by a byte codec. */
  readonly contentType: string | undefined
  /**
   * Accepts only what `decode` will accept. Returns a promise only if the schema does.
   * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, or cannot be encoded.
   */
  encode(payload: unknown): Body | Promise<Body>
  /**
   * Encodes to JSON synchronously, and validates only the decoded value. `checking` is the pending validation of an
   * asynchronous schema.
   */
  encodeNow(payload: unknown): {
    readonly body: Body
    readonly checking: Promise<unknown> | undefined
  }
  /**
   * For a queue or topic that other programs read: the JSON of a body without its annotations.
   * @throws {InvalidArgumentError | SchemaMismatchError} JSON would drop a part, or the schema rejects the JSON.
   */
  forOthers(text: string): string | Promise<string>
  /** Rebuilds a body from the output of `encodeNow`, which `send` then stores unchanged. */
  encoded(text: string, form: string): Body
  /** Whether this process has the version, codec and secret to read it. */
  canDecode(message: EncodedMessage): boolean
  lacksCodec(message: EncodedMessage): boolean
  /** @throws {SchemaMismatchError} it does not match now, and will not later: see `isUnreadable`. */
  decode(message: EncodedMessage): Payload | Promise<Payload>
  /** For a dead letter: neither validated nor upgraded, and text or bytes if it cannot be read. Never rejects. */
  decodeForDisplay(message: EncodedMessage): Promise<unknown>
}

const unreadableErrors = processWide('payloads.unreadableErrors', () => new WeakSet<object>())

/** Whether `decode` threw it. A handler can fail with the same code, from any call that it makes. */
export function isUnreadable(error: unknown): error is Error {
  return unreadableErrors.has(error as object)
}

const formOf = ({ headers }: EncodedMessage): string => headers?.[versionHeader] ?? '1'
const needsCodec = (message: EncodedMessage): boolean => formOf(message).endsWith(codecMark)
const versionOf = (message: EncodedMessage): string =>
  needsCodec(message) ? formOf(message).slice(0, -codecMark.length) : formOf(message)

/**
 * The digest that tells a repeated `send` from another message with the same id. It covers the key and the payload. It
 * omits headers and delays, which may differ between attempts, and annotations that only name a type, because release
 * 0.6 sends the same `Date` without one.
 */
export function digestOf(message: EncodedMessage & Pick<QueueMessage, 'key'>): number {
  const { text, types } = splitTypes(message.body)
  const texts = [JSON.stringify(message.key ?? null), text]
  return messageDigest(versionOf(message), types && hasContent(types) ? [...texts, types] : texts)
}

/** @param owner for messages, such as `queue "orders"`. */
export function createPayloads<Payload>(
  owner: string,
  options: PayloadOptions<Payload>,
): Payloads<Payload> {
  const { codec } = options
  const subject = `payload of ${owner}`
  if (isByteCodec(codec)) {
    const withoutCodec = { ...options, codec: undefined }
    const json = jsonEncoders(subject, withoutCodec)
    const parse = (body: string) => readBytes(subject, codec, body)
    return {
      ...byteEncoders(subject, json, codec, options),
      ...decoders(owner, withoutCodec, parse),
    }
  }
  const jsonOptions = { ...options, codec }
  const parse = codec === undefined ? readJson : (body: string) => codec.decode(readJson(body))
  return {
    ...jsonEncoders(subject, jsonOptions),
    ...decoders(owner, jsonOptions, parse),
  }
}

type Decoders<Payload> = Pick<
  Payloads<Payload>,
  'canDecode' | 'lacksCodec' | 'decode' | 'decodeForDisplay'
>
type Encoders = Omit<Payloads<unknown>, keyof Decoders<unknown>>

function jsonEncoders(subject: string, options: VersionedOptions<unknown>): Encoders {
  const { schema, codec, version = 1 } = options
  const currentVersion = String(version)
  const encodeChecked = checkedEncoder(subject, options)
  const encodeUnchecked = checkedEncoder(subject, { codec })
  const toBody = (encoded: EncodedValue): Body =>
    new Body(joinTypes(encoded), encoded.needsCodec ? currentVersion + codecMark : currentVersion)

  return {
    plainForm: currentVersion,
    contentType: undefined,
    encode(payload) {
      if (payload instanceof Body) return payload
      requireAwaited(subject, payload)
      const encoded = encodeChecked(payload)
      return encoded instanceof Promise ? encoded.then(toBody) : toBody(encoded)
    },
    encodeNow(payload) {
      requireAwaited(subject, payload)
      const body = toBody(encodeUnchecked(payload) as EncodedValue)
      if (schema === undefined) return { body, checking: undefined }
      try {
        const json = parseValue(body.text)
        const parsed = parseMaybeAsync(schema, codec ? codec.decode(json) : json, subject)
        return { body, checking: parsed instanceof Promise ? parsed : undefined }
      } catch (error) {
        // If the value was valid until JSON changed it, the checked encoder throws a better error, which says how.
        catchRejection(encodeChecked(payload), () => {})
        throw error
      }
    },
    forOthers(annotated) {
      const { text, types } = splitTypes(annotated)
      if (types === undefined) return annotated
      const shared = `${subject}, which other programs read as JSON,`
      // Both calls only check: that plain JSON loses no part, and that the schema accepts it.
      jsonForOthers(shared, parseValue(annotated))
      const parsed = parseMaybeAsync(schema, JSON.parse(text), shared)
      return parsed instanceof Promise ? parsed.then(() => text) : text
    },
    encoded: (text, form) =>
      form.endsWith(bytesMark)
        ? new Body(JSON.parse(text) as string, form.slice(0, -bytesMark.length))
        : new Body(text, form),
  }
}

/** @param json the encoders without the codec, for an outbox row when the codec is asynchronous. */
function byteEncoders(
  subject: string,
  json: Encoders,
  codec: ByteCodec,
  { schema }: PayloadOptions<unknown>,
): Encoders {
  const { plainForm } = json

  /** Validates before it serializes, because the schema's error names the faulty field and the codec's may not. */
  function serialize(payload: unknown) {
    requireAwaited(subject, payload)
    const parsed = parseMaybeAsync(schema, payload, subject)
    const checking = parsed instanceof Promise ? parsed : undefined
    catchRejection(checking, () => {}) // the caller awaits it, unless the codec throws first
    return { checking, text: writeBytes(subject, codec, payload) }
  }

  return {
    ...json,
    contentType: codec.contentType,
    forOthers: (text) => text,
    encode(payload) {
      if (payload instanceof Body) return payload
      const { checking, text } = serialize(payload)
      if (checking === undefined && typeof text === 'string') return new Body(text, plainForm)
      return Promise.all([text, checking]).then(([resolved]) => new Body(resolved, plainForm))
    },
    encodeNow(payload) {
      const { checking, text } = serialize(payload)
      if (typeof text === 'string')
        return { body: new Body(JSON.stringify(text), plainForm + bytesMark), checking }
      // A transaction must not depend on a schema registry: the row holds JSON, and the relay serializes it.
      catchRejection(text, () => {}) // the relay reports what fails again
      return json.encodeNow(payload)
    },
  }
}

/** @param parse returns a promise only for an asynchronous byte codec. */
function decoders<Payload>(
  owner: string,
  options: VersionedOptions<Payload>,
  parse: (body: string) => unknown,
): Decoders<Payload> {
  const { schema, codec, version = 1 } = options
  const currentVersion = String(version)
  const subject = `payload of ${owner}`
  const upgrades = resolveUpgrades(options)
  const lacksCodec = (message: EncodedMessage): boolean =>
    codec === undefined && needsCodec(message)

  /**
   * Marks a permanent failure for `isUnreadable`. A temporary one is returned unchanged, so that the message is
   * retried.
   */
  function toDecodeError({ id }: EncodedMessage, cause: unknown): unknown {
    const code = isHoldfastError(cause) ? cause.code : undefined
    // An asynchronous schema or codec may have called something that is unavailable for now.
    if (isHoldfastError(cause) && cause.outcome !== 'invalid') return cause
    const message = `message ${id} of ${owner} cannot be read: ${errorMessage(cause)}`
    const error = code === 'schema-mismatch' ? cause : new SchemaMismatchError(message, { cause })
    unreadableErrors.add(error as object)
    return error
  }

  function upgradeAndValidate(
    message: EncodedMessage,
    stored: unknown,
  ): Payload | Promise<Payload> {
    const read = upgrades.size === 0 ? undefined : upgrades.get(Number(versionOf(message)))
    return parseMaybeAsync(schema, read === undefined ? stored : read(stored), subject)
  }

  return {
    canDecode(message) {
      if (isEncrypted(message.body) || lacksCodec(message)) return false
      const stored = versionOf(message)
      return stored === currentVersion || upgrades.has(Number(stored))
    },
    lacksCodec,
    decode(message) {
      try {
        const stored = parse(message.body)
        const parsed =
          stored instanceof Promise
            ? stored.then((resolved) => upgradeAndValidate(message, resolved))
            : upgradeAndValidate(message, stored)
        if (!(parsed instanceof Promise)) return parsed
        return parsed.catch((error: unknown) => {
          throw toDecodeError(message, error)
        })
      } catch (error) {
        throw toDecodeError(message, error)
      }
    },
    async decodeForDisplay({ body }) {
      try {
        return await parse(body)
      } catch {
        return isBinary(body) ? toBuffer(body) : body // the letter's reason says why it cannot be read
      }
    },
  }
}

/** @throws {InvalidArgumentError} JSON would turn a promise into `{}`. */
export function requireAwaited(subject: string, payload: unknown): void {
  if (!(payload instanceof Promise)) return
  throw new InvalidArgumentError(`${subject} is a promise; expected its value: await it`)
}

/**
 * Encodes every payload before it returns, so the caller may change them afterwards. The result is a promise only if a
 * schema or codec returns one.
 */
export function encodeAll(
  payloads: Payloads<unknown>,
  messages: readonly { readonly payload: unknown }[],
): readonly Body[] | Promise<readonly Body[]> {
  let hasAsync = false
  const keep = createPaging()
  const bodies = messages.map(({ payload }) => {
    const body = payloads.encode(payload)
    if (!(body instanceof Promise)) return keep(body)
    hasAsync = true
    body.catch(() => {}) // the caller gets the first failure, also if a later payload throws at once
    return body
  })
  return hasAsync ? Promise.all(bodies) : (bodies as readonly Body[])
}

/** The event for a message that this process leaves to others. */
export function unreadableEventName(payloads: Payloads<unknown>, message: EncodedMessage): string {
  return payloads.lacksCodec(message) ? 'messageNeedsCodec' : 'messageVersionUnknown'
}
