/** Bugs in what must happen once: idempotency keys, and ids that never come twice. */
const mutant = (id, scenario, file, from, to, breaks) => ({ id, scenario, file, from, to, breaks })
const keys = 'src/features/transactions/idempotency'
const ids = 'src/features/coordination/ids'

export const once = [
  mutant(
    'taken-over-attempt-answers',
    'idempotency',
    `${keys}/run-attempt.ts`,
    'if (!(await attempt.complete(response))) return superseded',
    'await attempt.complete(response)',
    'an attempt that was taken over tells an answer that was never stored',
  ),
  mutant(
    'answer-told-early',
    'idempotency',
    `${keys}/run-attempt.ts`,
    'if (!(await attempt.complete(response))) return superseded',
    'attempt.complete(response).catch(() => {})',
    'an answer is told while it is being stored',
  ),
  mutant(
    'progress-told-early',
    'idempotency',
    `${keys}/key-attempt.ts`,
    'if (!(await enqueueWrite({ value, ...renewal }))) throw reason',
    'enqueueWrite({ value, ...renewal }).catch(() => {})',
    '`save` returns while the progress is being stored',
  ),
  mutant(
    'late-attempt-writes-on',
    'idempotency',
    `${keys}/key-attempt.ts`,
    'if (put.found?.value !== text) return markLost()',
    'if (put.found === undefined) return markLost()',
    'an attempt that was taken over writes on, on top of the new one',
  ),
  mutant(
    'lost-claim-forgets-progress',
    'idempotency',
    `${keys}/idempotent-keys.ts`,
    'keyRequest.saved : before.saved,',
    'keyRequest.saved : undefined,',
    'a new attempt begins from the start, whatever the last one had saved',
  ),
  mutant(
    'paused-snowflake-goes-on',
    'ids',
    `${ids}/snowflake.ts`,
    'if (reservation === undefined || ms > reservation.untilMs) {',
    'if (reservation === undefined) {',
    'a process goes on under a worker number after its reservation has ended',
  ),
]
