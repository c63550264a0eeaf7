/**
 * The labels and pages of each kind of stored work, and the labels of each action.
 */
import type { WorkAction, WorkKind } from '../../work/types.ts'

export interface KindLabels {
  readonly page:
    | 'jobs'
    | 'workflows'
    | 'schedules'
    | 'queues'
    | 'transactions'
    | 'webhooks'
    | 'outboxes'
    | 'half-messages'
    | 'branches'
  readonly title: string
  readonly one: string
  readonly many: string
  /** The heading of `atMs` in a list. Default: since. */
  readonly time?: string
  /** The heading of `attemptList`. Default: Attempts. */
  readonly attempts?: string
  /** Shown while the store has none. */
  readonly hint: string
  /** What an action does to this kind, where the general sentence is not enough. */
  readonly effects?: Partial<Record<WorkAction, string>>
}

export const kinds: Readonly<Record<WorkKind, KindLabels>> = {
  job: {
    page: 'jobs',
    title: 'Jobs',
    one: 'job',
    many: 'jobs',
    hint: 'A name appears here once a process has used job(node, name) of holdfast/jobs.',
    effects: { cancel: 'A running handler is aborted. What it has done is not undone.' },
  },
  workflow: {
    page: 'workflows',
    title: 'Workflows',
    one: 'run',
    many: 'runs',
    attempts: 'Error',
    hint: 'A name appears here once a process has used workflow(node, name, …) of holdfast/jobs.',
    effects: {
      retry: 'The step or compensation at which a run is parked runs again.',
      resume:
        'Each run continues at its failed step, with the same ids, unless it has compensated a step.',
      force:
        'It ends as failed, with no further step or compensation. Its attached children are cancelled.',
      cancel: 'Completed steps are compensated. A run that is past its pivot is not cancelled.',
    },
  },
  schedule: {
    page: 'schedules',
    title: 'Schedules',
    one: 'schedule',
    many: 'schedules',
    time: 'last run',
    attempts: 'Recent runs',
    hint: 'This page shows schedules() of holdfast/jobs and schedule() of holdfast/compute.',
    effects: {
      pause: 'No process starts a run until it is resumed. A run in progress finishes.',
      discard: 'This deletes the schedule. A running process creates one of schedule() again.',
      'run-now': 'It runs once now, by its rule for overlap. Its regular times stay.',
    },
  },
  message: {
    page: 'queues',
    title: 'Queues',
    one: 'message',
    many: 'messages',
    hint: 'A queue appears here once a message was sent to it.',
    effects: {
      retry:
        'Consumers get them at once, with fresh attempts. One letter of a parked key restores the whole key.',
      cancel: 'The message is deleted before a consumer gets it.',
      discard: 'The dead letter is deleted. Messages that wait behind it go back to the queue.',
      pause:
        'No consumer gets a message until the queue is resumed, also after a restart. Handlers in progress finish.',
    },
  },
  saga: {
    page: 'transactions',
    title: 'Transactions',
    one: 'transaction',
    many: 'transactions',
    hint: 'A saga appears here once it has begun.',
    effects: {
      retry: 'The step or compensation at which a transaction is parked runs again.',
      cancel: 'Completed steps are compensated. A saga that is past its pivot is not cancelled.',
      discard:
        'This deletes the input, results and errors. The outcome is kept, so that the id cannot run again.',
      force:
        'It ends as mixed, with no further step or compensation. You must repair its partial effects.',
    },
  },
  webhook: {
    page: 'webhooks',
    title: 'Webhooks',
    one: 'delivery',
    many: 'deliveries',
    hint: 'A name appears here once a webhook was sent.',
    effects: {
      retry: 'It is sent again at once, with a new time limit.',
      discard:
        'This deletes the body. The id of a delivered webhook stays taken, and that of one given up can be used again.',
    },
  },
  outbox: {
    page: 'outboxes',
    title: 'Outboxes',
    one: 'entry',
    many: 'entries',
    hint: 'An outbox in the database of this node appears here while it has rows or a running relay.',
    effects: {
      retry: 'The relay sends it again.',
      discard: 'The row is deleted, and its message is never sent.',
    },
  },
  branch: {
    page: 'branches',
    title: 'Orphaned branches',
    one: 'branch',
    many: 'branches',
    hint: 'A TCC or XA branch in the database of this node appears here when its second phase has not come for a minute.',
    effects: {},
  },
  'half-message': {
    page: 'half-messages',
    title: 'Half messages',
    one: 'message',
    many: 'messages',
    hint: 'Parked transactional messages appear here.',
    effects: {
      retry: 'A rejected message is sent again, and an undecided one is checked again.',
      discard: 'The message is deleted and never sent. Its work stays committed.',
    },
  },
}

export interface ActionLabels {
  readonly verb: string
  /** The button for all that match a filter. Default: the verb with "all" after its first word. */
  readonly verbForAll?: string
  readonly done: string
  readonly effect: string
  /** It cannot be undone. */
  readonly isHard?: true
  /** It needs no confirmation for a single entry or name. */
  readonly isImmediate?: true
}

export const actionLabels: Readonly<Record<WorkAction, ActionLabels>> = {
  retry: {
    verb: 'Retry',
    done: 'Retried',
    effect: 'Each gets fresh attempts. What earlier attempts did is not undone.',
    isImmediate: true,
  },
  cancel: { verb: 'Cancel', done: 'Cancelled', effect: 'The work stops.', isHard: true },
  discard: {
    verb: 'Discard',
    done: 'Discarded',
    effect: 'This deletes the stored data and history. It cannot be undone.',
    isHard: true,
  },
  signal: {
    verb: 'Signal',
    done: 'Signalled',
    effect: 'The signal is stored as you enter it. No schema checks the payload.',
  },
  pause: {
    verb: 'Pause',
    done: 'Paused',
    effect: 'No process starts new work until it is resumed. Work in flight finishes.',
  },
  resume: { verb: 'Resume', done: 'Resumed', effect: 'Work starts again.', isImmediate: true },
  'run-now': { verb: 'Run now', done: 'Made due', effect: 'It runs now, ahead of its time.' },
  reschedule: { verb: 'Reschedule', done: 'Rescheduled', effect: 'Its time or priority changes.' },
  'run-again': {
    verb: 'Run again',
    done: 'Began a copy of',
    effect: 'A copy with a new id does all the work again. No schema checks an edited input.',
  },
  skip: {
    verb: 'Skip step',
    done: 'Skipped the step of',
    effect: 'It continues as if the parked step had succeeded without a result.',
    isHard: true,
  },
  'roll-back': {
    verb: 'Roll back',
    done: 'Rolled back',
    effect: 'Completed steps are compensated. First verify that the pivot did not take effect.',
    isHard: true,
  },
  force: {
    verb: 'Force end',
    verbForAll: 'Force all to end',
    done: 'Ended',
    effect: 'It ends as failed, with no further step or compensation.',
    isHard: true,
  },
}
