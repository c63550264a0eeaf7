/**
 * The marker keys of a namespace in Redis. One holds the data format, and the other says whether the keys have the client's
 * `keyPrefix`.
 *
 * Release 0.2 ignored the prefix and wrote only the format marker. Such a namespace keeps its unprefixed keys until `holdfast
 * migrate` moves them. The prefix marker is `new` if a later release created the namespace, or else `moving` or `moved`
 * followed by the prefix.
 *
 * The markers without the prefix, as a client with the prefix `app:` finds them (the format is 1):
 *
 *     format   prefix marker   meaning
 *     none     none            nothing is stored without the prefix: `settled`
 *     1        new             a later release stored it for a client without a prefix: `settled`
 *     1        none            release 0.2 stored it: `unprefixed`, or `both` if there is also a format marker under `app:`
 *     2        moving app:     `prefix-move.ts` is renaming the keys, or was interrupted: `moving`
 *     2        moved app:      the keys are under `app:` now: `settled`
 *
 * The move raises the format marker that it leaves behind only to keep every release away from the old keys. So
 * `findFormatError` looks at the prefix marker before it reports a newer format.
 */
import {
  ConfigurationError,
  FormatTooNewError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { isDenied } from '../server/errors.ts'
import { allowOom } from '../server/out-of-memory.ts'

/** The version of the stored keys and values. Raise it only when the previous release can no longer work with them. */
export const redisFormat = 1

export interface KeyPlacement {
  /** The prefix that the stores use. */
  readonly keyPrefix: string
  /** `unprefixed`: release 0.2 stored the namespace without the prefix. `both`: a prefixed namespace exists as well. */
  readonly state: 'settled' | 'unprefixed' | 'moving' | 'both'
}

export function markerKeys(namespace: string): readonly [format: string, note: string] {
  const format = `{holdfast:format:${scopeOf(namespace, '')}}`
  return [format, `${format}:keys`]
}

/** Holds the `MoveMark` of `holdfast move`. */
export const moveMarkerKey = (namespace: string): string =>
  `{holdfast:move:${scopeOf(namespace, '')}}`

const readScript = `return { redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]) }`

/** ARGV: the values of both markers. The final `DEL` changes nothing, but proves that the server accepts writes. */
const markScript = allowOom(`
local found = redis.call('GET', KEYS[1])
if not found then
  redis.call('SET', KEYS[1], ARGV[1])
  if ARGV[2] ~= '' then redis.call('SET', KEYS[2], ARGV[2]) end
end
redis.call('DEL', KEYS[1] .. '\\0')
return { found or ARGV[1], redis.call('GET', KEYS[2]) }`)

type Markers = readonly [format: string | null, note: string | null]

export function withKeyPrefix(connection: RedisConnection, keyPrefix: string): RedisConnection {
  if (keyPrefix === '') return connection
  return {
    ...connection,
    keyPrefix,
    script(source, keys, values) {
      const prefixed = keys.map((key) => keyPrefix + key)
      return connection.script(source, prefixed, values)
    },
    duplicate: (options) => withKeyPrefix(connection.duplicate(options), keyPrefix),
  }
}

const readMarkers = (connection: RedisConnection, namespace: string): Promise<Markers> =>
  connection.script(readScript, markerKeys(namespace), []) as Promise<Markers>

/**
 * Finds out where the namespace's keys are, without writing.
 * @param connection a connection without a key prefix.
 */
export async function readPlacement(
  connection: RedisConnection,
  namespace: string,
  keyPrefix: string,
): Promise<KeyPlacement> {
  if (keyPrefix === '') return { keyPrefix, state: 'settled' }
  const [[prefixedFormat], [format, prefixState]] = await Promise.all([
    readMarkers(withKeyPrefix(connection, keyPrefix), namespace),
    readMarkers(connection, namespace).catch((error: unknown): Markers => {
      // An ACL user that is confined to the prefix cannot have run release 0.2.
      if (isDenied(error)) return [null, null]
      throw error
    }),
  ])
  if (prefixState === `moving ${keyPrefix}`) return { keyPrefix, state: 'moving' }
  if (format === null || prefixState !== null) return { keyPrefix, state: 'settled' }
  return prefixedFormat === null
    ? { keyPrefix: '', state: 'unprefixed' }
    : { keyPrefix, state: 'both' }
}

export function placementFindings(
  { state }: KeyPlacement,
  namespace: string,
  keyPrefix: string,
): readonly ServerFinding[] {
  if (keyPrefix === '') return []
  const base = { setting: 'keyPrefix', found: JSON.stringify(keyPrefix) }
  if (state === 'settled') return [{ ...base, severity: 'ok' }]
  const command = moveCommand(namespace, keyPrefix)
  const findings = {
    unprefixed: {
      severity: 'warning',
      breaks: `release 0.2 stored "${namespace}" without the prefix, so it is not applied, and clients with another prefix share this data`,
      change: `stop all processes of the namespace and run "${command}"`,
    },
    moving: {
      severity: 'error',
      breaks: `the keys of "${namespace}" are being moved, and no process can start`,
      change: `wait, or run "${command}" again if it was interrupted`,
    },
    both: {
      severity: 'warning',
      breaks: `release 0.2 has also used "${namespace}" without the prefix, and this process does not see that data`,
      change: `finish that work with a client without the prefix, then delete the key ${markerKeys(namespace)[0]}`,
    },
  } as const
  return [{ ...base, ...findings[state] }]
}

const moveCommand = (namespace: string, keyPrefix: string): string =>
  `npx holdfast migrate 'URL?keyPrefix=${encodeURIComponent(keyPrefix)}' --namespace ${namespace}`

/**
 * Writes the markers if they are missing, and checks them.
 * @throws {ConfigurationError | FormatTooNewError | UnavailableError}
 */
export async function markNamespace(
  connection: RedisConnection,
  namespace: string,
  { state, keyPrefix }: KeyPlacement,
): Promise<void> {
  if (state === 'moving') throw movingError(namespace, keyPrefix)
  const values = [redisFormat, state === 'unprefixed' ? '' : 'new']
  const markers = await connection.script(markScript, markerKeys(namespace), values)
  const error = findFormatError(namespace, markers as Markers)
  if (error) throw error
}

/** Returns the error for an unusable stored format, if any, without writing. */
export async function readFormatError(
  connection: RedisConnection,
  namespace: string,
): Promise<Error | undefined> {
  return findFormatError(namespace, await readMarkers(connection, namespace))
}

const movingError = (namespace: string, keyPrefix: string): Error =>
  new UnavailableError(
    `the keys of "${namespace}" are being moved under the keyPrefix "${keyPrefix}"; if that was interrupted, run "${moveCommand(namespace, keyPrefix)}" again`,
  )

function findFormatError(namespace: string, [format, prefixState]: Markers): Error | undefined {
  const found = Number(format ?? redisFormat)
  if (found === redisFormat) return undefined
  const [, move, keyPrefix = ''] = /^(moving|moved) (.*)$/s.exec(prefixState ?? '') ?? []
  if (move === 'moving') return movingError(namespace, keyPrefix)
  if (move === 'moved') {
    return new ConfigurationError(
      `the keys of "${namespace}" were moved under the keyPrefix "${keyPrefix}", and this client has none: set it, ` +
        `or delete the key ${markerKeys(namespace)[0]} to begin an empty namespace without a prefix`,
    )
  }
  const details = { found, expected: redisFormat }
  const description = `the data of "${namespace}" in this Redis has format ${found}`
  if (found > redisFormat) {
    return new FormatTooNewError(
      `${description}, of a newer version; this one reads format ${redisFormat}. Nothing was changed: upgrade this process`,
      { details },
    )
  }
  return new ConfigurationError(
    `${description}, of an older version, which this one does not read. Nothing was changed: finish its work on the older ` +
      'version, or use another namespace',
    { details },
  )
}
