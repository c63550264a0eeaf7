/**
 * Discards an ended saga, TCC, commit or choreography: its input, results, errors and reasons are deleted.
 *
 * A tombstone stays until the retention ends. Without it a repeated `run` would take effect again, and recovery would find
 * no decision for a branch that is still prepared.
 */
import type { End } from '../../../core/ports/durable.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { DecisionContext } from '../../../core/primitives/decision/conditional-write.ts'
import type { DecisionDocument } from '../../../core/primitives/decision/decision-document.ts'
import { updateDecision } from '../../../core/primitives/decision/update-decision.ts'
import type { ChoreographyState } from '../choreography/watchdog.ts'
import { type CommitDecision, type CommitState, commitPrefix } from '../coordinator/state.ts'
import { isDiscarded } from '../host/listing.ts'
import { inputSpace } from '../saga/inputs.ts'
import type { SagaEnd, SagaState, StoredOutcome } from '../saga/state.ts'
import { sagaPrefix } from '../saga/view.ts'
import { resultSpace } from '../tcc/try-results.ts'

const reason = 'its reason was discarded'

/**
 * @param key of the transaction's decision, such as `saga/NAME/ID`.
 * @returns `false` if it is absent, has not ended, or was discarded before.
 */
export async function discardTransaction(context: DecisionContext, key: string): Promise<boolean> {
  let hasWritten = false
  let ended: DecisionDocument | undefined
  await updateDecision(context, key, (document) => {
    ended = document?.status === 'settled' ? document : undefined
    if (ended === undefined || isDiscarded(ended)) return undefined
    hasWritten = true
    return toTombstone(key, ended)
  })
  if (ended === undefined) return false
  // Also for an earlier discard, which may have been interrupted here.
  const { records } = context
  const { gid } = Object(ended.state)
  if (key.startsWith(sagaPrefix)) await deleteInput(records, key)
  if (key.startsWith(commitPrefix) && gid !== undefined) await deleteResults(records, gid)
  return hasWritten
}

function toTombstone(key: string, document: DecisionDocument): DecisionDocument {
  const strip = stripperOf(key)
  const { state, outcome } = strip(document.state as never, document.outcome as never)
  return { ...document, requests: [], state, outcome: { ...outcome, isDiscarded: true } }
}

/** Each function lists the fields that stay, so that a new field cannot outlive a discard by mistake. */
function stripperOf(key: string) {
  if (key.startsWith(sagaPrefix)) return stripSaga
  return key.startsWith(commitPrefix) ? stripCommit : stripChoreography
}

function stripSaga(state: SagaState | null, { outcome, endedAtMs }: SagaEnd) {
  const end = { outcome: stripSagaOutcome(outcome), endedAtMs }
  if (state === null) return { state, outcome: end }
  const { format, gid, saga, version, shape, startedAtMs, direction } = state
  const steps = state.steps.map(({ name, status, attempts, undoAttempts, doubt }) => ({
    name,
    status,
    attempts,
    undoAttempts,
    doubt,
  }))
  return {
    state: { format, gid, saga, version, shape, startedAtMs, direction, steps },
    outcome: end,
  }
}

function stripSagaOutcome({ status }: StoredOutcome): StoredOutcome {
  if (status === 'completed') return { status }
  if (status === 'compensated') return { status, cause: { kind: 'cancelled', reason } }
  return { status, reason }
}

function stripCommit(state: CommitState | null, { status }: CommitDecision) {
  const outcome = status === 'committed' ? { status } : { status, reason }
  if (state === null) return { state, outcome }
  const { format, gid, xid, way, name, version, startedAtMs, endedAtMs } = state
  const steps = state.steps.map(({ name, status, attempts, doubt, isList, parent, item }) => ({
    name,
    status,
    attempts,
    doubt,
    isList,
    parent,
    item,
  }))
  const mixed = state.mixed === undefined ? undefined : reason
  return {
    state: { format, gid, xid, way, name, version, startedAtMs, endedAtMs, mixed, steps },
    outcome,
  }
}

function stripChoreography(state: ChoreographyState, { status }: End) {
  const { format, name, id, deadlineMs } = state
  const events = state.events.slice(-1).map(({ atMs }) => ({ id: '', step: 'last event', atMs }))
  return {
    state: { format, name, id, deadlineMs, events },
    outcome: status === 'committed' ? { status } : { status, reason },
  }
}

async function deleteInput(records: RecordStore, key: string): Promise<void> {
  for (;;) {
    const stored = await records.get(inputSpace, key)
    if (stored === undefined) return
    await records.put({ space: inputSpace, key, expected: stored.version, expiresInMs: 0 })
  }
}

async function deleteResults(records: RecordStore, gid: string): Promise<void> {
  const prefix = `${gid}/`
  for (;;) {
    const page = await records.list(resultSpace, { after: prefix, limit: 200 })
    const results = page.filter(({ key }) => key.startsWith(prefix))
    if (results.length === 0) return
    for (const { key, version } of results)
      await records.put({ space: resultSpace, key, expected: version, expiresInMs: 0 })
  }
}
