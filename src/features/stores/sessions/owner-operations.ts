/**
 * The operations on all sessions of one owner.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  FormatTooNewError,
  OutcomeUnknownError,
  SchemaMismatchError,
} from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'
import { normalizeOwner } from './session-owner.ts'
import type { SessionRecords } from './session-records.ts'
import type { Sessions } from './types.ts'
import type { WriteQueue } from './write-queue.ts'

interface Context<Data> {
  readonly name: string
  readonly hasOwners: boolean
  readonly records: SessionRecords
  readonly serialize: WriteQueue
  readonly calls: RunningCalls
  readData(stored: StoredValue): Promise<Data> | Data
}

export function createOwnerOperations<Data>(
  context: Context<Data>,
): Pick<Sessions<Data>, 'list' | 'end' | 'deleteAll'> {
  const { name, records, calls } = context

  function requireOwner(method: string, input: string | number | bigint): string {
    const owner = normalizeOwner('owner', input)
    if (context.hasOwners) return owner
    throw new ConfigurationError(`${method} needs the option \`owner\` of the sessions "${name}"`)
  }

  /** A session from before or after a deploy must not hide the list, from which its owner can end it. */
  async function readData(stored: StoredValue): Promise<Data | undefined> {
    try {
      return await context.readData(stored)
    } catch (error) {
      if (error instanceof SchemaMismatchError || error instanceof FormatTooNewError)
        return undefined
      throw error
    }
  }

  return {
    async list(input) {
      const owned = await calls.run(() => records.ownedBy(requireOwner('list', input)))
      const summaries = owned.map(async ({ key, record }) => ({
        identifier: record.identifier ?? key,
        data: record.tokens || !record.data ? undefined : await readData(record.data),
        loginAtMs: record.loginMs,
        usedAtMs: record.usedMs,
      }))
      return (await Promise.all(summaries)).sort((one, other) => other.loginAtMs - one.loginAtMs)
    },
    async end(input, identifier) {
      const owner = requireOwner('end', input)
      requireText('identifier of a session', identifier, 200)
      return calls.run(() =>
        context.serialize(identifier, async () => {
          const found = (await records.ownedBy(owner, identifier)).find(
            ({ key, record }) => identifier === record.identifier || identifier === key,
          )
          if (found === undefined) return false
          return (await records.delete(found.key, found.version)) || 'conflict'
        }),
      )
    },
    deleteAll: (input) =>
      calls.run(async () => {
        const owner = requireOwner('deleteAll', input)
        // One write ends them all, also those that the index lacks.
        await records.raiseEpoch(owner)
        await records.deleteLoggedOut(owner).catch((cause: unknown) => {
          const message = `the sessions of "${name}" have ended, but their data may still be stored; call deleteAll again: ${errorMessage(cause)}`
          throw new OutcomeUnknownError(message, { cause })
        })
      }),
  }
}
