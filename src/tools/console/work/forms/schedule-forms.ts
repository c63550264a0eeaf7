/**
 * The forms that create and edit a schedule of a `schedules()` set, and its next due times.
 */

import { StoreBusyError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { pickBounds } from '../../../../core/primitives/cron/bounds.ts'
import { decodeValue, encodeValue } from '../../../../features/jobs/core/values.ts'
import {
  chooseFormat,
  inputLengthMax,
  intervalMinMs,
  storeSchedule,
  validateTiming,
} from '../../../../features/jobs/schedules/schedules.ts'
import {
  createDueTimesCache,
  isSameTiming,
  parseSchedule,
  parseSet,
  pickJobOptions,
  type StoredSchedule,
  setsSpace,
  type Timing,
} from '../../../../features/jobs/schedules/stored-schedule.ts'
import type { ScheduleTiming } from '../../../../features/jobs/schedules/types.ts'
import { findStore } from '../stores.ts'
import {
  checkInput,
  type InferredDefinition,
  inferDefinition,
  inputHint,
  requireSameEncryption,
  requireVersion,
  suggestVersion,
  versionHint,
} from './definition.ts'
import {
  type CheckedRequest,
  checkField,
  conflictError,
  type Form,
  formatInput,
  formError,
  hashRevision,
  parseInput,
  requireDuration,
  requireNewId,
} from './fields.ts'
import type { FormFields, FormState, SubmitResult } from './types.ts'

const timesCount = 5
const conflictsMax = 100
const subject = 'the set'
const timesOf = createDueTimesCache(subject)
const nowOf = ({ runtime }: HoldfastNode): number => Math.floor(runtime.clock.wallMs())

async function openSet(node: HoldfastNode, name: string) {
  const records = await findStore(node, 'records')
  const setRecord = await records?.get(setsSpace, name)
  if (records === undefined || setRecord === undefined)
    throw formError(`"${name}" is no set of schedules(); a schedule() is changed in its code`)
  const space = `schedules/${name}`
  async function read(key: string) {
    const record = await records?.get(space, key)
    return { record, stored: record && parseSchedule(`schedules "${name}"`, record.value) }
  }
  const plan = { node, name, subject, space, timesOf }
  return { records, read, plan, to: parseSet(setRecord.value).to }
}

/** Covers the fields that `set` takes, and not those that change with each run. */
function revisionOfSchedule(node: HoldfastNode, schedule: StoredSchedule): string {
  const { timing, input, version = 1 } = schedule
  const when = 'cron' in timing ? [timing.cron, timing.timeZone] : timing.everyMs
  return hashRevision(node, [when, input, version, pickJobOptions(schedule)])
}

/** The form has no fields for the start and end, so an edit keeps them. */
async function parseTiming(
  node: HoldfastNode,
  { timing }: FormFields,
  stored: StoredSchedule | undefined,
): Promise<Timing> {
  const { cron, timeZone, everyMs } = Object(timing)
  const check = (settings: object) => () =>
    validateTiming(
      { subject, timesOf },
      { ...(settings as ScheduleTiming), ...pickBounds(stored?.timing) },
      nowOf(node),
    )
  if (everyMs !== undefined) {
    await checkField('everyMs', () => requireDuration('the interval', everyMs, intervalMinMs))
    return checkField('everyMs', check({ cron, everyMs }))
  }
  await checkField('timeZone', check({ cron: '0 0 * * *', timeZone })).catch((cause: unknown) => {
    const message = `the time zone is not valid; expected an IANA name such as Europe/Berlin`
    throw formError(message, 'timeZone', cause)
  })
  return checkField('cron', check({ cron: cron ?? '', timeZone }))
}

async function open(node: HoldfastNode, request: CheckedRequest): Promise<FormState> {
  const { form, name, id, fields } = request
  const { read, to } = await openSet(node, name)
  const { stored } = form === 'edit' ? await read(id) : {}
  if (form === 'edit' && stored === undefined) throw formError(`the schedule "${id}" was deleted`)
  if (fields.timing !== undefined)
    return { times: nextTimes(await parseTiming(node, fields, stored), stored, nowOf(node)) }
  const definition = await inferDefinition(node, to.kind, to.name)
  requireSameEncryption(node, definition, true)
  const input = scheduleInputHint(definition, stored)
  if (stored === undefined) {
    const version = to.kind === 'job' ? versionHint(definition) : undefined
    const values = { version: version === undefined ? undefined : suggestVersion(definition) }
    return { begins: to.kind, values, hints: { input, version } }
  }
  const { timing, group, priority, tags, attemptsMax, timeoutMs } = stored
  const values = {
    group,
    priority,
    tags,
    attemptsMax,
    timeoutMs,
    timing:
      'cron' in timing
        ? { cron: timing.cron, timeZone: timing.timeZone }
        : { everyMs: timing.everyMs },
    input: formatInput(decodeValue(stored.input)),
    revision: revisionOfSchedule(node, stored),
  }
  return { begins: to.kind, values, hints: { input } }
}

/** A schedule begins a workflow on the version that the set's code names, which is known only if there is no other. */
function scheduleInputHint(
  definition: InferredDefinition,
  stored: StoredSchedule | undefined,
): string {
  if (definition.kind === 'workflow') {
    const isAmbiguous = definition.source === 'node' && suggestVersion(definition) === undefined
    return isAmbiguous
      ? `Not checked: ${definition.name} has several versions.`
      : inputHint(definition)
  }
  if (stored === undefined) return inputHint(definition)
  const { version = 1 } = stored
  return `It stays in version ${version}. ${inputHint(definition, version)}`
}

function nextTimes(desired: Timing, stored: StoredSchedule | undefined, nowMs: number): number[] {
  // An interval that is not changed keeps its phase.
  const timing = stored && isSameTiming(stored.timing, desired) ? stored.timing : desired
  const { next } = timesOf(timing, nowMs)
  const times: number[] = []
  for (let atMs = next(nowMs); atMs !== undefined; atMs = next(atMs)) {
    times.push(atMs)
    if (times.length === timesCount) break
  }
  return times
}

async function buildSchedule(
  node: HoldfastNode,
  definition: InferredDefinition,
  fields: FormFields,
  stored: StoredSchedule | undefined,
): Promise<StoredSchedule> {
  const isJob = definition.kind === 'job'
  for (const field of ['attemptsMax', 'timeoutMs'] as const)
    if (!isJob && fields[field]) throw formError('a workflow sets this in its code', field)
  const timing = stored && !fields.timing ? stored.timing : await parseTiming(node, fields, stored)
  let version = stored?.version ?? 1
  if (stored === undefined && isJob) version = requireVersion(definition, fields.version).version
  let input = stored?.input
  if (input === undefined || fields.input !== undefined) {
    const parsed = await parseInput(fields.input, input && decodeValue(input))
    input = await checkField('input', () => encodeValue('the input', parsed, inputLengthMax))
    await checkInput(definition, isJob ? version : suggestVersion(definition), decodeValue(input))
  }
  const options: Record<string, unknown> = { ...(stored && pickJobOptions(stored)) }
  for (const field of ['group', 'priority', 'tags', 'attemptsMax', 'timeoutMs'] as const)
    if (fields[field] !== undefined) options[field] = fields[field] ?? undefined
  const settings = pickJobOptions(options)
  return {
    format: chooseFormat(settings),
    timing,
    input,
    version: version === 1 ? undefined : version,
    ...settings,
    throughMs: nowOf(node),
  }
}

async function submit(node: HoldfastNode, request: CheckedRequest): Promise<SubmitResult> {
  const { form, name, fields } = request
  const isEdit = form === 'edit'
  const id = isEdit ? request.id : requireNewId(fields)
  const { records, read, plan, to } = await openSet(node, name)
  const definition = await inferDefinition(node, to.kind, to.name)
  requireSameEncryption(node, definition, true)
  for (let attempt = 0; attempt < conflictsMax; attempt += 1) {
    const { record, stored } = await read(id)
    if (isEdit && stored === undefined) throw formError(`the schedule "${id}" was deleted`)
    const desired = await buildSchedule(node, definition, fields, isEdit ? stored : undefined)
    if (stored !== undefined) {
      const revision = revisionOfSchedule(node, stored)
      if (revision === revisionOfSchedule(node, desired)) return { id, isApplied: false }
      if (!isEdit) throw formError(`the key "${id}" is taken; edit that schedule instead`, 'id')
      if (revision !== fields.revision) throw conflictError('the schedule')
    }
    if (await storeSchedule(plan, records, id, desired, record)) return { id, isApplied: true }
  }
  throw new StoreBusyError(`the schedule "${id}" keeps being changed by other processes`)
}

export const schedule: Form = { open, submit }
