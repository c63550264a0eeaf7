/**
 * The fields of stored work that a viewer may see. A field that is not named here is for operators only.
 */
import type { LoggedAction } from '../../work/action-log.ts'
import type { WorkDetail, WorkEntry, WorkFilter, WorkStep, WorkValue } from '../../work/types.ts'

const hidden: WorkValue = { hidden: 'Only operators can see this.' }

function pick<Value, Field extends keyof Value>(
  value: Value,
  fields: readonly Field[],
): Pick<Value, Field> {
  return Object.fromEntries(fields.map((field) => [field, value[field]])) as Pick<Value, Field>
}

export function entryForViewer(entry: WorkEntry): WorkEntry {
  return pick(entry, [
    'kind',
    'name',
    'id',
    'status',
    'revision',
    'flags',
    'atMs',
    'leaseExpiredAtMs',
    'dueAtMs',
    'attempts',
    'tags',
    'group',
    'summary',
    'error',
    'activity',
  ])
}

export function detailForViewer(detail: WorkDetail): WorkDetail {
  const { values, timeline, streams } = detail
  return {
    ...entryForViewer(detail),
    ...pick(detail, ['facts', 'attemptList', 'difference', 'parkedStep', 'signals', 'notes']),
    actions: [],
    values: values.map(({ label }) => ({ label, value: hidden })),
    timeline: timeline?.map(stepForViewer),
    streams: streams && {
      count: streams.count,
      items: streams.items.map(({ stream, origin }) => ({ stream, origin, value: hidden })),
    },
  }
}

function stepForViewer(step: WorkStep): WorkStep {
  return {
    ...pick(step, ['type', 'label', 'status', 'isOpen', 'facts', 'attemptList', 'link']),
    ...pick(step, ['startedAtMs', 'endedAtMs', 'dueAtMs']),
    value: step.value && hidden,
    reply: step.reply && hidden,
  }
}

export function actionForViewer(action: LoggedAction): LoggedAction {
  return {
    ...pick(action, ['key', 'atMs', 'user', 'action', 'kind', 'name', 'ids', 'idCount', 'detail']),
    ...pick(action, ['outcome', 'applied', 'skipped', 'error']),
    filter: action.filter && filterForViewer(action.filter),
  }
}

function filterForViewer(filter: WorkFilter): WorkFilter {
  return {
    ...pick(filter, ['status', 'fromMs', 'toMs', 'text', 'tags', 'group', 'error']),
    input: filter.input && '***',
  }
}
