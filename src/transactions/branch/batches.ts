/**
 * Serves TCC, sagas and messages on a `sqliteDatabase`, where a handler returns the statements of one batch.
 */
import { throwIfRefusal } from '../../errors/inner-outcome.ts'
import { InvalidArgumentError, isRefusal, refuse } from '../../errors.ts'
import { requireList } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { SqlStatement } from '../../runtime/sql.ts'
import { effectMarker } from '../idempotency/idempotent-effect.ts'
import { databaseParticipant, withTable } from '../participant/database-participant.ts'
import type { Applied } from '../participant/participant.ts'
import type { BatchBranchOptions, BranchExecutor } from './types.ts'

/** Stands for a handler that cannot run. It fails the request only if there is something to confirm or undo. */
const unmet = [{ sql: 'SELECT 1', expect: 0 }]

export const isBatchDatabase = (
  database: { dialect?: unknown; run?: unknown } | undefined,
): boolean => typeof database?.dialect === 'string' && typeof database.run === 'function'

function throwIfRefused(id: string, applied: Applied): void {
  if (applied.status === 'applied') return
  if (applied.status === 'undone') throw refuse(`"${id}" was undone`)
  const { refusedAt } = applied
  if (refusedAt === undefined) throw refuse(`"${id}" was refused at an earlier attempt`)
  const reason = `statement ${refusedAt} did not affect the number of rows that its \`expect\` names`
  throw refuse(`"${id}" was refused: ${reason}`, { refusedAt })
}

export function batchExecutor(
  node: HoldfastNode,
  name: string,
  options: BatchBranchOptions<unknown>,
  retainMs: number,
): BranchExecutor {
  const { database, appliedRetainMs } = options
  if ('ifNotApplied' in options) {
    throw new InvalidArgumentError(
      `branch "${name}" has ifNotApplied, which needs sqlite(connection)`,
    )
  }
  const scope = `${node.namespace}/${name}`
  const wallMs = (): number => node.runtime.clock.wallMs()
  const once = databaseParticipant(scope, { retainMs, appliedRetainMs, wallMs })

  /** A handler runs before its marker is read, so a repeat can fail on the effect of the first request. */
  async function requireApplied(id: string, error: unknown, isRemembered: boolean): Promise<void> {
    const marker = effectMarker(database, { scope, id })
    const state = isRemembered
      ? await once.apply(database, id, unmet)
      : (await withTable(database, () => marker.read()))?.state
    if (state !== 'applied' && state !== 'confirmed') throw error
  }

  return {
    start: async () => void (await node.nameClaims?.claim('participant', name)),
    async execute({ call: { protocol, operation }, context, input }) {
      const { id } = context
      const handler = options[(operation === 'action' ? 'run' : operation) as 'run']
      async function statements(): Promise<readonly SqlStatement[]> {
        const list = handler ? throwIfRefusal(await handler(input(), context)) : []
        if (Array.isArray(list) && list.length === 0) return []
        requireList(`result of ${operation} of branch "${name}"`, list, 10_000)
        return list as readonly SqlStatement[]
      }
      if (operation === 'try' || operation === 'action') {
        await statements().then(
          async (list) => throwIfRefused(id, await once.applyBatch(database, id, list)),
          (error) => requireApplied(id, error, isRefusal(error) && protocol !== 'msg'),
        )
        if (protocol === 'msg') await once.confirm(database, id, [])
      } else {
        const finish = operation === 'confirm' ? once.confirm : once.undo
        await statements().then(
          (list) => finish(database, id, list),
          (error) => finish(database, id, unmet).catch(() => Promise.reject(error)),
        )
      }
      return { status: 'done', result: undefined }
    },
  }
}
