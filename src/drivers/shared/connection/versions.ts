/**
 * The refusal of a client or server that is too old. Peer ranges are wide so that they break nobody's install, so each
 * driver checks at its start. The least versions are listed in `docs/engines/connecting.md`.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'

export interface VersionRequirement {
  /** A package, such as `the package "redis"`, or a server, such as `this Redis`. */
  readonly subject: string
  readonly versionMin: string
  /** What is wrong with it, such as `is version 6.0.9` or `has no promises`. */
  readonly found: string
  readonly details?: Readonly<Record<string, unknown>>
}

export function tooOldError(requirement: VersionRequirement): ConfigurationError {
  const { subject, found, versionMin, details } = requirement
  const message = `${subject} ${found}; expected ${versionMin} or newer: upgrade it`
  return new ConfigurationError(message, details && { details })
}

/** Compares dotted numbers, and ignores a suffix. A version that cannot be read is not older. */
export function isOlderThan(version: string, versionMin: string): boolean {
  const parts = /^\d+(\.\d+)*/.exec(version)?.[0].split('.').map(Number)
  if (parts === undefined) return false
  for (const [index, least] of versionMin.split('.').map(Number).entries()) {
    const part = parts[index] ?? 0
    if (part !== least) return part < least
  }
  return false
}

/** @throws {ConfigurationError} */
export function requireVersion(subject: string, version: string, versionMin: string): void {
  if (!isOlderThan(version, versionMin)) return
  throw tooOldError({ subject, versionMin, found: `is version ${version}` })
}
