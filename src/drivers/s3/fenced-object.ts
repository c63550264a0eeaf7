/**
 * Fencing for an object in S3: the object carries the largest token that was seen, and each write is an `If-Match` on
 * the version whose token was compared. The lock may be on any engine with tokens.
 *
 * The token stands in the body, `{ "format": 1, "token": "…", "text": "…" }`. In the metadata it would not change the
 * ETag, and a late write would still match. So this is for small objects, such as a manifest that names large ones.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  CorruptDataError,
  FormatTooNewError,
  LeaseLostError,
  OutcomeUnknownError,
  StoreBusyError,
} from '../../core/errors/errors.ts'
import {
  requireBigint,
  requireInteger,
  requireLength,
  requireObject,
  requireText,
} from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import { isDenied, requireS3Client, type S3Client, type S3Objects, s3Objects } from './client.ts'
import { checkPreconditions } from './probe.ts'

export interface FencedObjectOptions {
  /** The bucket that holds the object. */
  readonly bucket: string
  /** The key of the object. */
  readonly key: string
  /** The fencing token of the lock that you hold. */
  readonly token: bigint
  /**
   * The deadline of each request, including the SDK's retries. Range: 100 to 3_600_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

/** Both methods throw `lease-lost` if a newer holder has accessed the object. */
export interface FencedObject {
  /** Stores the token first, so that no older holder can change what was read. Returns `undefined` if the text was never set. */
  get(): Promise<string | undefined>
  /** At most 1,000,000 characters. */
  set(text: string): Promise<void>
}

interface Content {
  readonly token: bigint
  readonly text?: string | undefined
}

const format = 1
const triesMax = 10
/** The buckets in which a client has passed the probe. */
const probedBuckets = new WeakMap<S3Client, Set<string>>()

const names = optionNames<FencedObjectOptions>({
  bucket: true,
  key: true,
  token: true,
  timeoutMs: true,
})

/**
 * Reads and writes a small S3 object under a fencing token. The object stores the largest token that it has seen, and
 * a call with a smaller one fails with `lease-lost`. The first call refuses a store or an SDK that ignores preconditions.
 */
export function fencedObject(client: S3Client, options: FencedObjectOptions): FencedObject {
  requireS3Client('client of fencedObject()', client)
  requireObject('options of fencedObject()', options, ['bucket', 'key', 'token'])
  requireKnownOptions('fencedObject()', options, names)
  const { bucket, key, token, timeoutMs = 30_000 } = options
  requireText('bucket', bucket, 255)
  requireText('key', key, 1_024)
  requireBigint('token', token, 1n)
  requireInteger('timeoutMs', timeoutMs, 100, 3_600_000)
  const objects = s3Objects(client, bucket, { timeoutMs })

  /**
   * Reads the object, compares the tokens, and writes this token with `newText`, or with the stored text if there is
   * none. Starts again if the object changed in between. Returns the text that the object then holds.
   * @param onUnknownOutcome Called for a rejected write of which an earlier attempt may have been applied.
   */
  async function fencedAccess(
    newText?: string,
    onUnknownOutcome?: () => void,
  ): Promise<string | undefined> {
    if (!probedBuckets.get(client)?.has(bucket)) {
      await probeBucket(objects, bucket, key)
      probedBuckets.set(client, new Set(probedBuckets.get(client)).add(bucket))
    }
    let isKnownToExist = false
    for (let tries = 0; tries < triesMax; tries += 1) {
      // A denial may stand for a missing key. Creating the object shows whether it does.
      const object = await objects.get(key).catch((error: unknown) => {
        if (isKnownToExist || !isDenied(error)) throw error
        return undefined
      })
      const current = object ? parseContent(key, object.text) : { token: 0n }
      if (current.token > token) {
        const message = `a newer holder has accessed "${key}", so token ${token} is refused`
        throw new LeaseLostError(message, { details: { name: key, token: String(token) } })
      }
      const text = newText ?? current.text
      if (current.token === token && current.text === text) return text
      const body = JSON.stringify({ format, token: String(token), text })
      const { etag, exists, wasRepeated } = await objects.put(key, body, object?.etag)
      if (etag !== undefined) return text
      isKnownToExist = exists === true
      if (wasRepeated) onUnknownOutcome?.()
    }
    throw new StoreBusyError(
      `"${key}" was changed concurrently in each of ${triesMax} attempts; try again`,
    )
  }

  return {
    get: () => fencedAccess(),
    async set(text) {
      requireLength('text', text, 1_000_000)
      let mayBeApplied = false
      try {
        await fencedAccess(text, () => {
          mayBeApplied = true
        })
      } catch (cause) {
        if (!mayBeApplied) throw cause
        throw new OutcomeUnknownError(
          `"${key}" may have been written first: ${errorMessage(cause)}`,
          { cause },
        )
      }
    },
  }
}

/** A caller whose policy allows only its own key probes with that object, by writing what it already holds. */
async function probeBucket(objects: S3Objects, bucket: string, key: string): Promise<void> {
  try {
    await checkPreconditions(objects, bucket)
  } catch (error) {
    if (!isDenied(error)) throw error
    const object = await objects.get(key).catch((cause: unknown) => {
      if (!isDenied(cause)) throw cause
    })
    const text = object?.text ?? JSON.stringify({ format, token: '0' })
    await checkPreconditions(objects, bucket, { key, text })
  }
}

function parseContent(key: string, body: string): Content {
  let stored: { format?: number; token?: string; text?: string } | undefined
  try {
    stored = JSON.parse(body)
    if (stored?.format === format) return { token: BigInt(String(stored.token)), text: stored.text }
  } catch {
    // The error for an unrecognized object is thrown below.
  }
  if (Number(stored?.format) > format) {
    throw new FormatTooNewError(`"${key}" has format ${stored?.format}; expected ${format}`)
  }
  throw new CorruptDataError(
    `"${key}" carries no token; expected an object that fencedObject() wrote`,
  )
}
