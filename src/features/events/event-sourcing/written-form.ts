/**
 * Reads events in the form of `writeVersion`, which is the only one that processes of the previous version understand.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import {
  type StoredValue,
  type VersionedOptions,
  type VersionedValues,
  versionedValues,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'

/** @param present reads events in the form of `version`. */
export function writtenFormReader<Event>(
  subject: string,
  options: VersionedOptions<Event> & WriteVersionOptions<Event>,
  present: VersionedValues<Event>,
): (stored: StoredValue) => Promise<unknown> {
  const { version = 1, writeVersion = version, upgrade, downgrade, codec } = options
  if (writeVersion === version) return present.read
  // Only a chain can stop at an earlier version.
  const steps = Array.isArray(upgrade) && 0 in upgrade ? upgrade.slice(0, writeVersion - 1) : []
  const written = versionedValues(subject, {
    version: writeVersion,
    upgrade: steps,
    codec,
  })
  return async (stored) => {
    if (stored.version === writeVersion) return written.read(stored)
    if (downgrade !== undefined) return downgrade(await present.read(stored))
    // Such an event is written only once no process of the previous version is left.
    if (stored.version > writeVersion) return present.read(stored)
    if (steps.length > 0) return written.read(stored)
    throw new ConfigurationError(
      `${subject} is stored in version ${stored.version}; to publish it in writeVersion ${writeVersion}, expected the option downgrade`,
    )
  }
}
