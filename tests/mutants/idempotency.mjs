/** Bugs in what must happen once: idempotency keys, and ids that never come twice. */
const mutant = (id, scenario, file, from, to, breaks) => ({ id, scenario, file, from, to, breaks })
const keys = 'src/features/transactions/idempotency'
const ids = 'src/features/coordination/ids'

export const once = [
  mutant(
    'taken-over-attempt-answers',
    'idempotency',
    `${keys}/run-attempt.ts`,
    'const isStored = await attempt.complete(response)',
    'const isStored = await attempt.complete(response).then(() => true)',
    'an attempt that was taken over tells an answer that was never stored',
  ),
  mutant(
    'answer-told-early',
    'idempotency',
    `${keys}/run-attempt.ts`,
    'const isStored = await attempt.complete(response)',
    'const isStored = attempt.complete(response).catch(() => {})',
    'an answer is told while it is being stored',
  ),
  mutant(
    'progress-told-early',
    'idempotency',
    `${keys}/key-attempt.ts`,
    'const isStored = await this.#enqueueWrite({ value, ...this.#renewal })',
    'const isStored = this.#enqueueWrite({ value, ...this.#renewal }).catch(() => {})',
    '`save` returns while the progress is being stored',
  ),
  mutant(
    'late-attempt-writes-on',
    'idempotency',
    `${keys}/key-attempt.ts`,
    'if (put.found?.value !== this.#text) return this.#markLost()',
    'if (put.found === undefined) return this.#markLost()',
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
