/** Bugs in workflows: work that is repeated, effects that are not undone, replays that differ, and lost signals. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'workflow',
  file: `src/features/jobs/workflow/${file}.ts`,
  from,
  to,
  breaks,
})

export const workflows = [
  mutant(
    'step-result-is-not-stored',
    'worker/journal',
    'added.map(({ stored }) => stored as JournalEntry)',
    "added.map(({ stored, entry }) => entry.type === 'ended' && entry.key.endsWith(':reserve') ? this.#encode({ type: 'read' }) : stored)",
    'a finished step runs again in a replay',
  ),
  mutant(
    'step-starts-before-its-values',
    'worker/planner',
    'if (journal.hasUnstored) await journal.sync()',
    "if (calls.some(({ kind, plan }) => kind === 'child' || plan.isPivot)) await journal.sync()",
    'after a crash a step gets another `flow.uuid()`',
  ),
  mutant(
    'completions-in-reverse-order',
    'replay/completions',
    'overdue.at(-1) ?? this.#nextInOrder()',
    'this.#replay.history.completions.findLast((completion) => this.#isDeliverable(completion))',
    'a replay has another winner of a race',
  ),
  mutant(
    'interrupted-step-is-forgotten',
    'worker/segment',
    'planner.recordInterruptions(nowMs)',
    '',
    'a step that a crash interrupted is not compensated',
  ),
  mutant(
    'compensation-in-forward-order',
    'worker/compensations',
    'lastAt(a) - lastAt(b)',
    'lastAt(b) - lastAt(a)',
    'the first step is compensated first',
  ),
  mutant(
    'cancel-ignores-running-steps',
    'worker/segment',
    'if (activities.busy.size > 0) {',
    'if (activities.busy.size > 0 && !(history.stop && !this.#compensations)) {',
    'a step that is running at a cancel is not compensated',
  ),
  mutant(
    'suspension-misses-a-signal',
    'worker/exits',
    'claim.release(limitForClockSkew(context, inMs), { ...fullWrite, seen: history.length })',
    'claim.release(limitForClockSkew(context, inMs), fullWrite)',
    'a signal or the end of a child that comes during a suspension wakes nobody',
  ),
  mutant(
    'named-child-is-not-begun',
    'worker/planner',
    'if (isNew && !isReattached && this.#mustVerifyChildren) toVerify.push(call)',
    'if (false) toVerify.push(call)',
    'after a crash the parent waits for a child that was never added',
  ),
  mutant(
    'continuation-drops-signals',
    'worker/continuation',
    '[...unread].map(',
    '[...unread].slice(0, 0).map(',
    '`continueAsNew` loses unread signals',
  ),
  mutant(
    'cancel-passes-the-pivot',
    'replay/history',
    'if (pivot.mayHaveEffect) return true',
    'if (pivot.end === undefined) return true',
    'a cancel after the pivot undoes the steps before it',
  ),
  mutant(
    'sleep-ends-at-any-wake',
    'worker/waits',
    'if (dueAtMs !== undefined) this.setTimer(call, dueAtMs)',
    'if (dueAtMs !== undefined) this.setTimer(call, record === undefined ? dueAtMs : nowMs)',
    'a run that is woken ends its sleep early',
  ),
]
