/**
 * The forms that create and edit a schedule of a `schedules()` set, and its next due times.
 */
import { StoreBusyError } from '../../../errors.ts'
import { decodeValue, encodeValue } from '../../../jobs/core/values.ts'
import {
  chooseFormat,
  inputLengthMax,
  storeSchedule,
  validateTiming,
} from '../../../jobs/schedules/schedules.ts'
import {
  createDueTimesCache,
  isSameTiming,
  parseSchedule,
  parseSet,
  pickJobOptions,
  type StoredSchedule,
  setsSpace,
  type Timing,
} from '../../../jobs/schedules/stored-schedule.ts'
import type { ScheduleTiming } from '../../../jobs/schedules/types.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { storeOf } from '../stores.ts'
import type { FormFields, FormState, Submitted } from './contract.ts'
import {
  checkInput,
  chosenVersion,
  definitionOf,
  inputHint,
  type KnownDefinition,
  requireSameEncryption,
  suggestedVersion,
  versionHint,
} from './definition.ts'
import {
  atField,
  type CheckedRequest,
  changedMeanwhile,
  type Form,
  inputText,
  newId,
  parsedInput,
  refused,
  revisionOf,
} from './fields.ts'

const timesCount = 5
const conflictsMax = 100
const subject = 'the set'
const timesOf = createDueTimesCache(subject)
const nowOf = ({ runtime }: HoldfastNode): number => Math.floor(runtime.clock.wallMs())

async function setOf(node: HoldfastNode, name: string) {
  const records = await storeOf(node, 'records')
  const found = await records?.get(setsSpace, name)
  if (records === undefined || found === undefined)
    throw refused(`"${name}" is no set of schedules(); a schedule() is changed in its code`)
  const space = `schedules/${name}`
  async function read(key: string) {
    const record = await records?.get(space, key)
    return { record, stored: record && parseSchedule(`schedules "${name}"`, record.value) }
  }
  const plan = { node, name, subject, space, timesOf }
  return { records, read, plan, to: parseSet(found.value).to }
}

/** Covers the fields that `set` takes, and not those that change with each run. */
function revisionOfSchedule(node: HoldfastNode, schedule: StoredSchedule): string {
  const { timing, input, version = 1 } = schedule
  const when = 'cron' in timing ? [timing.cron, timing.timeZone] : timing.everyMs
  return revisionOf(node, [when, input, version, pickJobOptions(schedule)])
}

async function timingOf(node: HoldfastNode, { timing }: FormFields): Promise<Timing> {
  const { cron, timeZone, everyMs } = Object(timing)
  const check = (given: object) => () =>
    validateTiming({ subject, timesOf }, given as ScheduleTiming, nowOf(node))
  if (everyMs !== undefined) return atField('everyMs', check({ cron, everyMs }))
  await atField('timeZone', check({ cron: '0 0 * * *', timeZone })).catch((cause: unknown) => {
    const message = `the time zone is not valid; expected an IANA name such as Europe/Berlin`
    throw refused(message, 'timeZone', cause)
  })
  return atField('cron', check({ cron: cron ?? '', timeZone }))
}

async function open(node: HoldfastNode, request: CheckedRequest): Promise<FormState> {
  const { form, name, id, fields } = request
  const { read, to } = await setOf(node, name)
  const { stored } = form === 'edit' ? await read(id) : {}
  if (form === 'edit' && stored === undefined) throw refused(`the schedule "${id}" was deleted`)
  if (fields.timing !== undefined)
    return { times: nextTimes(await timingOf(node, fields), stored, nowOf(node)) }
  const known = await definitionOf(node, to.kind, to.name)
  requireSameEncryption(node, known, true)
  const input = scheduleInputHint(known, stored)
  if (stored === undefined) {
    const version = to.kind === 'job' ? versionHint(known) : undefined
    const values = { version: version === undefined ? undefined : suggestedVersion(known) }
    return { begins: to.kind, values, hints: { input, version } }
  }
  const { timing, group, priority, tags, attemptsMax, timeoutMs } = stored
  const values = {
    ...{ group, priority, tags, attemptsMax, timeoutMs },
    timing: 'cron' in timing ? timing : { everyMs: timing.everyMs },
    input: inputText(decodeValue(stored.input)),
    revision: revisionOfSchedule(node, stored),
  }
  return { begins: to.kind, values, hints: { input } }
}

/** A schedule begins a workflow on the version that the set's code names, which is known only if there is no other. */
function scheduleInputHint(known: KnownDefinition, stored: StoredSchedule | undefined): string {
  if (known.kind === 'workflow') {
    const isAmbiguous = known.source === 'node' && suggestedVersion(known) === undefined
    return isAmbiguous ? `Not checked: ${known.name} has several versions.` : inputHint(known)
  }
  if (stored === undefined) return inputHint(known)
  const { version = 1 } = stored
  return `It stays in version ${version}. ${inputHint(known, version)}`
}

function nextTimes(wanted: Timing, stored: StoredSchedule | undefined, nowMs: number): number[] {
  // An interval that is not changed keeps its phase.
  const timing = stored && isSameTiming(stored.timing, wanted) ? stored.timing : wanted
  const { next } = timesOf(timing, nowMs)
  const times: number[] = []
  for (let atMs = next(nowMs); atMs !== undefined; atMs = next(atMs))
    if (times.push(atMs) === timesCount) break
  return times
}

async function wantedOf(
  node: HoldfastNode,
  known: KnownDefinition,
  fields: FormFields,
  stored: StoredSchedule | undefined,
): Promise<StoredSchedule> {
  const isJob = known.kind === 'job'
  for (const field of ['attemptsMax', 'timeoutMs'] as const)
    if (!isJob && fields[field]) throw refused('a workflow sets this in its code', field)
  const timing = stored && !fields.timing ? stored.timing : await timingOf(node, fields)
  let version = stored?.version ?? 1
  if (stored === undefined && isJob) version = chosenVersion(known, fields.version).version
  let input = stored?.input
  if (input === undefined || fields.input !== undefined) {
    const parsed = await parsedInput(fields.input, input && decodeValue(input))
    input = await atField('input', () => encodeValue('the input', parsed, inputLengthMax))
    await checkInput(known, isJob ? version : suggestedVersion(known), decodeValue(input))
  }
  const options: Record<string, unknown> = { ...(stored && pickJobOptions(stored)) }
  for (const field of ['group', 'priority', 'tags', 'attemptsMax', 'timeoutMs'] as const)
    if (fields[field] !== undefined) options[field] = fields[field] ?? undefined
  const given = pickJobOptions(options)
  return {
    ...{ format: chooseFormat(given), timing, input, version: version === 1 ? undefined : version },
    ...given,
    throughMs: nowOf(node),
  }
}

async function submit(node: HoldfastNode, request: CheckedRequest): Promise<Submitted> {
  const { form, name, fields } = request
  const isEdit = form === 'edit'
  const id = isEdit ? request.id : newId(fields)
  const { records, read, plan, to } = await setOf(node, name)
  const known = await definitionOf(node, to.kind, to.name)
  requireSameEncryption(node, known, true)
  for (let round = 0; round < conflictsMax; round += 1) {
    const { record, stored } = await read(id)
    if (isEdit && stored === undefined) throw refused(`the schedule "${id}" was deleted`)
    const wanted = await wantedOf(node, known, fields, isEdit ? stored : undefined)
    if (stored !== undefined) {
      const revision = revisionOfSchedule(node, stored)
      if (revision === revisionOfSchedule(node, wanted)) return { id, isApplied: false }
      if (!isEdit) throw refused(`the key "${id}" is taken; edit that schedule instead`, 'id')
      if (revision !== fields.revision) throw changedMeanwhile('the schedule')
    }
    if (await storeSchedule(plan, records, id, wanted, record)) return { id, isApplied: true }
  }
  throw new StoreBusyError(`the schedule "${id}" keeps being changed by other processes`)
}

export const schedule: Form = { open, submit }
