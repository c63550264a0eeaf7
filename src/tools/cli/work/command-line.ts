/**
 * The command lines of `holdfast work …`.
 */

import { requireOneOf } from '../../../core/options/arguments.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import { parseExactJson } from '../../console/work/forms/exact-json.ts'
import type { WorkAction } from '../../console/work/types.ts'
import { type Command, command, type Operand } from '../command-line/command.ts'
import {
  flag,
  type OptionTable,
  optional,
  required,
  type ValueKind,
  withDefault,
} from '../command-line/option.ts'
import { text, wholeNumber } from '../command-line/value-kinds.ts'
import { storeForms, storeNotes, storeOptions } from '../store/store-options.ts'

// The values that only the options of `holdfast work …` take.

/** It accumulates, because a condition that is dropped would widen an action. */
const tags: ValueKind<JobTags> = {
  placeholder: 'NAME=VALUE,…',
  expected: 'NAME=VALUE, or several of different names with commas between them',
  accumulates: true,
  parse(input) {
    // A comma belongs to the value unless another pair follows it.
    const pairs = input.split(/,(?=[^,=]+=)/).map((pair) => /^([^=]+)=(.+)$/s.exec(pair)?.slice(1))
    const byName = Object.fromEntries(pairs.filter((pair) => pair !== undefined))
    return Object.keys(byName).length === pairs.length ? byName : undefined
  },
}

const json: ValueKind<unknown> = {
  placeholder: 'JSON',
  expected: 'JSON, with integers above 2^53 in quotes',
  parse(input) {
    try {
      return parseExactJson(input)
    } catch {
      return undefined
    }
  },
}

const common = {
  store: optional(text('URL'), storeForms),
  ...storeOptions,
  json: flag('one line of JSON for each result'),
}
const filter = {
  status: optional(text('STATUS', 50), 'only entries with this status, such as failed or dead'),
  since: optional(
    text('TIME', 50),
    'only from this time on: 2027-01-15T08:00Z, or 90m, 12h or 7d ago',
  ),
  until: optional(text('TIME', 50), 'only up to this time'),
  text: optional(text('TEXT', 512), 'only entries whose id, summary or error contains this'),
  tags: optional(tags, 'only jobs, runs or transactions that have all of these tags'),
  group: optional(text('GROUP', 200), 'only jobs or runs of exactly this group'),
  input: optional(text('TEXT', 512), 'only jobs or runs whose input contains this'),
}
const kind: Operand = {
  name: 'KIND',
  about: 'job, workflow, schedule, message, saga, webhook, outbox, half-message or branch',
}
const name: Operand = { name: 'NAME', about: 'the name of the job, queue, saga, …' }
const ids: Operand = { name: 'ID', about: 'up to 1,000 ids', count: 'any' }
const reason = required(text('TEXT', 500), 'why, for the history and the log of actions')
const revision = optional(
  text('REVISION', 200),
  'with one id: only the entry that still has this revision, as "work list --json" prints it',
)
const load = () => import('./work.ts')

const entriesCommand = (
  action: WorkAction,
  about: string,
  extraOptions: OptionTable = {},
): Command =>
  command({
    name: `work ${action}`,
    about,
    notes: `It acts on the ids, or on all entries that match --status. With ids and --status, it skips an id that has another status. ${storeNotes}`,
    operands: [kind, name, ids],
    options: { ...common, ...filter, revision, ...extraOptions },
    run: async (values, [kind = '', name = '', ...ids]) =>
      (await load()).act({ ...values, action, kind, name, ids }),
  })

const nameCommand = (action: WorkAction, about: string): Command =>
  command({
    name: `work ${action}`,
    about,
    notes: storeNotes,
    operands: [kind, name],
    options: common,
    run: async (values, [kind = '', name = '']) =>
      (await load()).act({ ...values, action, kind, name }),
  })

export const workCommands: readonly Command[] = [
  command({
    name: 'work names',
    about: 'Lists the jobs, workflows, schedules, queues and sagas of a store, with their counts.',
    notes: storeNotes,
    options: common,
    run: async (values) => (await load()).names(values),
  }),
  command({
    name: 'work list',
    about: 'Lists the entries of one name, such as failed jobs or dead letters.',
    notes: storeNotes,
    operands: [kind, name],
    options: {
      ...common,
      ...filter,
      limit: withDefault(wholeNumber(1), '100', 'the most entries to list'),
    },
    run: async (values, [kind = '', name = '']) => (await load()).list({ ...values, kind, name }),
  }),
  command({
    name: 'work show',
    about: 'Shows all work that has an id, with its input, result, steps and stack traces.',
    notes: storeNotes,
    operands: [
      {
        name: 'ID',
        about:
          'the id of a job, run, message, saga or webhook, the key of a schedule, the value of a tag of a transaction, or a tag as NAME=VALUE',
      },
    ],
    options: common,
    run: async (values, [id = '']) => (await load()).show(values, id),
  }),
  command({
    name: 'work workers',
    about: 'Lists the live workers of a job or workflow, with the ids that they hold.',
    notes: storeNotes,
    operands: [
      { name: 'KIND', about: 'job or workflow' },
      { name: 'NAME', about: 'its name' },
    ],
    options: common,
    run: async (values, [kind = '', name = '']) =>
      (await load()).workers({ ...values, kind, name }),
  }),
  entriesCommand('retry', 'Retries failed jobs, runs and sagas, and redrives dead letters.'),
  entriesCommand('cancel', 'Cancels work that has not ended.'),
  entriesCommand(
    'discard',
    'Deletes ended work and dead letters. A transaction keeps its outcome.',
  ),
  entriesCommand('run-now', 'Starts delayed jobs and runs, or one run of a schedule, now.'),
  entriesCommand('run-again', 'Begins a copy of ended jobs and runs, under a new id.'),
  entriesCommand('reschedule', 'Changes the time or priority of delayed and waiting jobs.', {
    at: optional(text('TIME', 50), 'when it is due: 2027-01-15T08:00Z, or in 90m, 12h or 7d'),
    priority: optional(wholeNumber(0, 1_000), 'its priority; higher starts first'),
  }),
  entriesCommand('signal', 'Sends a signal to runs of a workflow.', {
    signal: required(text('NAME', 200), 'the name of the signal'),
    payload: optional(json, 'its payload, which no schema checks'),
  }),
  entriesCommand('skip', 'Lets parked runs go on past the step that has failed.'),
  entriesCommand('roll-back', 'Compensates parked runs.', { reason }),
  entriesCommand('force', 'Fails unfinished runs and parked sagas, without further compensation.', {
    reason,
  }),
  nameCommand('pause', 'Pauses a name for all processes.'),
  command({
    name: 'work resume',
    about: 'Resumes a paused name, or continues failed runs at their failed steps.',
    notes: `With ids or --status it acts on runs, and otherwise on the name. ${storeNotes}`,
    operands: [kind, name, ids],
    options: { ...common, ...filter },
    async run(values, [kind = '', name = '', ...ids]) {
      const hasFilter = Object.entries(values).some(
        ([key, value]) => key in filter && value !== undefined,
      )
      const target = ids.length > 0 || hasFilter ? { ids } : {}
      if ('ids' in target) requireOneOf('KIND with ids or a filter', kind, ['workflow', 'schedule'])
      return (await load()).act({ ...values, action: 'resume', kind, name, ...target })
    },
  }),
]
