/**
 * Recognizes the versions of node-redis that the driver cannot use. A client does not show its version, so this goes by its
 * methods.
 */
import { tooOldError } from '../../shared/connection/versions.ts'

const subject = 'the package "redis"'
const callbacksOnly = { subject, found: 'is version 3 or older', versionMin: '4.7' }

/** Version 3 connects as soon as a client is created, so this looks at its exports. @throws {ConfigurationError} */
export function requireRecentLibrary(library: object): void {
  if ('addCommand' in library) throw tooOldError(callbacksOnly)
}

/** @throws {ConfigurationError} */
export function requireRecentClient(client: object): void {
  // ioredis has `send_command` too.
  if ('send_command' in client && !('connect' in client)) throw tooOldError(callbacksOnly)
  if ('getSentinelNode' in client && !('duplicate' in client)) {
    throw tooOldError({ subject, found: 'cannot copy a Sentinel client', versionMin: '6.0' })
  }
}
