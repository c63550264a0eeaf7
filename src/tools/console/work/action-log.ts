/**
 * The durable log of what operators did. An entry is written before its action and completed after it, so an action
 * whose process crashed stays in the log with an unknown outcome.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { CapabilityMissingError, type Outcome } from '../../../core/errors/errors.ts'
import { isEncrypted, type TolerantPage } from '../../../core/ports/data/encryption.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { StoredRecord } from '../../../core/ports/record-store.ts'
import { findStore } from './stores.ts'
import type { WorkFilter, WorkKind } from './types.ts'

export interface ActionIntent {
  readonly user?: string | undefined
  /** An action on stored work, or the command of a process. */
  readonly action: string
  readonly kind?: WorkKind | undefined
  readonly name?: string | undefined
  /** The first 20 ids. `idCount` has the total. */
  readonly ids?: readonly string[] | undefined
  readonly idCount?: number | undefined
  readonly filter?: WorkFilter | undefined
  /** The name of a signal, the operator's reason, or the process that ran a command. */
  readonly detail?: string | undefined
}

export interface ActionResult {
  /** `requested`: a process had yet to carry it out. `partly-applied`: some entries were changed before it failed. */
  readonly outcome: 'applied' | 'requested' | 'partly-applied' | Outcome
  readonly applied?: number | undefined
  readonly skipped?: number | undefined
  readonly error?: string | undefined
}

export interface LoggedAction extends ActionIntent, ActionResult {
  readonly key: string
  readonly atMs: number
}

export interface ActionPage {
  /** Newest first. */
  readonly actions: readonly LoggedAction[]
  readonly next?: string | undefined
}

export interface ActionLog {
  /**
   * Logs the intent, and returns a function that logs the result. Neither rejects, so an operator can act while the log's
   * engine is down. An event reports the failure.
   */
  begin(intent: ActionIntent): Promise<(result: ActionResult) => Promise<void>>
  list(page: { readonly after?: string | undefined; readonly limit: number }): Promise<ActionPage>
}

const retainMs = 90 * 86_400_000
const idsMax = 20
/** Records are listed by ascending key, so keys count down from here. */
const lastMs = 9_999_999_999_999

export function createActionLog(node: HoldfastNode): ActionLog {
  const { observer, runtime } = node
  // A node with secrets rejects unencrypted records, so nodes without secrets use a separate log.
  const space = node.encryption.isOn ? 'console-actions/encrypted' : 'console-actions'

  async function write(entry: LoggedAction, expected: bigint | 'absent') {
    try {
      const value = JSON.stringify(entry)
      const records = await findStore(node, 'records')
      if (records === undefined) throw new CapabilityMissingError('no engine is named for records')
      return await records.put({ space, key: entry.key, expected, value, expiresInMs: retainMs })
    } catch (error) {
      observer.event('operatorActionNotStored', { action: entry.action, ...errorFields(error) })
      return undefined
    }
  }

  return {
    async begin(intent) {
      const atMs = Math.floor(runtime.clock.wallMs())
      const key = `${String(lastMs - atMs).padStart(13, '0')}-${runtime.random.id('console')}`
      const { user, action, kind, name, ids } = intent
      const entry = { ...intent, key, atMs, ids: ids?.slice(0, idsMax), idCount: ids?.length }
      const version = await write({ ...entry, outcome: 'unknown' }, 'absent')
      return async (result) => {
        const id = ids?.length === 1 ? ids[0] : undefined
        observer.event('operatorActionEnded', { user, action, kind, name, id, ...result })
        await write({ ...entry, ...result }, version ?? 'absent')
      }
    },
    async list({ after, limit }) {
      const page: TolerantPage = {
        limit,
        keepsUnreadable: true,
        ...(after !== undefined && { after }),
      }
      const records = (await (await findStore(node, 'records'))?.list(space, page)) ?? []
      return {
        actions: records.map(parseEntry),
        next: records.length < limit ? undefined : records.at(-1)?.key,
      }
    },
  }
}

function parseEntry({ key, value }: StoredRecord): LoggedAction {
  if (!isEncrypted(value)) return JSON.parse(value)
  const error = 'This entry cannot be decrypted with the secrets of the console.'
  const atMs = lastMs - Number.parseInt(key, 10)
  return { key, atMs, action: 'unreadable', outcome: 'unknown', error }
}
