/**
 * Serves TCC, sagas and messages on a `sqliteDatabase`, where a handler returns the statements of one batch.
 *
 * A batch cannot call back, so the handler runs first, and its statements then commit together with the marker. If the
 * marker shows a repeat, the statements are not run.
 */

import {
  InvalidArgumentError,
  isRefusal,
  type Refusal,
  refuse,
} from '../../../core/errors/errors.ts'
import { throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import { requireList } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { BranchResponse } from '../../../core/primitives/remote-branch/types.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { effectMarker } from '../participant/batch-marker.ts'
import { databaseParticipant, withTable } from '../participant/database-participant.ts'
import type { Applied } from '../participant/participant.ts'
import { isFirstPhase } from './requests.ts'
import { refusedResponse, requireMarker, stateResponse } from './responses.ts'
import type { BatchBranchOptions, BranchExecutor, ReceivedCall } from './types.ts'

/** Stands for a handler that cannot run. It fails the request only if there is something to confirm or undo. */
const unmet = [{ sql: 'SELECT 1', expect: 0 }]

export const isBatchDatabase = (
  database: { dialect?: unknown; run?: unknown } | undefined,
): boolean => typeof database?.dialect === 'string' && typeof database.run === 'function'

function refusalOf(id: string, applied: Applied): Refusal | undefined {
  if (applied.status === 'applied') return undefined
  if (applied.status === 'undone') return refuse(`"${id}" was undone`)
  const { refusedAt } = applied
  if (refusedAt === undefined) return refuse(`"${id}" was refused at an earlier attempt`)
  const reason = `statement ${refusedAt} did not affect the number of rows that its \`expect\` names`
  return refuse(`"${id}" was refused: ${reason}`, { refusedAt })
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

  const readMarker = (id: string) =>
    withTable(database, () => effectMarker(database, { scope, id }).read())

  /**
   * A handler runs before its marker is read, so a repeat can fail on the effect of the first request.
   * @returns the refusal, if it is now stored.
   */
  async function afterFailure(
    id: string,
    error: unknown,
    isMessage: boolean,
  ): Promise<Refusal | undefined> {
    const refusal = isRefusal(error) && !isMessage ? error : undefined
    // An `apply` that cannot succeed stores the refusal, unless an earlier request has taken effect.
    const state = refusal ? await once.apply(database, id, unmet) : (await readMarker(id))?.state
    if (state === 'applied' || state === 'confirmed') return undefined
    if (refusal === undefined) throw error
    return refusal
  }

  async function statementsOf({ call, context, input }: ReceivedCall) {
    const { operation } = call
    const handler = options[(operation === 'action' ? 'run' : operation) as 'run']
    const list = handler ? throwIfRefusal(await handler(input.read(), context)) : []
    if (Array.isArray(list) && list.length === 0) return []
    requireList(`result of ${operation} of branch "${name}"`, list, 10_000)
    return list as readonly SqlStatement[]
  }

  const inputPurpose = (id: string) => ['branch-input', scope, id]

  async function firstPhase(received: ReceivedCall): Promise<BranchResponse> {
    const { call, context, input } = received
    const { id } = context
    const isMessage = call.protocol === 'msg'
    // These handlers have no result, so the marker has room for the input.
    const stored = input.stored && node.encryption.encrypt(input.stored, inputPurpose(id))
    const refusal = await statementsOf(received).then(
      async (list) => refusalOf(id, await once.applyBatch(database, id, list, stored)),
      (error) => afterFailure(id, error, isMessage),
    )
    if (refusal !== undefined) return refusedResponse(refusal, true)
    // Nothing undoes a message, so its marker may expire.
    if (isMessage) await once.confirm(database, id, [])
    return { status: 'done', result: undefined }
  }

  async function secondPhase(received: ReceivedCall): Promise<BranchResponse> {
    const { call, context, input } = received
    const { id } = context
    const needsMarker = call.asksState || call.isApplied || options.input !== undefined
    if (needsMarker) {
      const { state = 'new', result } = (await readMarker(id)) ?? {}
      if (call.asksState) return stateResponse(state)
      requireMarker(id, call.isApplied, state)
      if (typeof result === 'string')
        input.restore(node.encryption.decrypt(result, inputPurpose(id)))
    }
    const finish = call.operation === 'confirm' ? once.confirm : once.undo
    await statementsOf(received).then(
      (list) => finish(database, id, list),
      (error) => finish(database, id, unmet).catch(() => Promise.reject(error)),
    )
    return { status: 'done', result: undefined }
  }

  return {
    start: async () => void (await node.nameClaims?.claim('participant', name)),
    execute: (received) =>
      isFirstPhase(received.call) ? firstPhase(received) : secondPhase(received),
  }
}
