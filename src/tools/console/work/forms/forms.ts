/**
 * Dispatches form requests. It validates them, because they come straight from a browser, and logs every submission.
 */

import { commandFailure } from '../../../../core/observability/publications.ts'
import { requireObject, requireOneOf } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { requireKey } from '../../../../features/jobs/core/options.ts'
import type { ActionLog } from '../action-log.ts'
import type { WorkKind } from '../types.ts'
import { type CheckedRequest, checkFields, type Form, toRefusal } from './fields.ts'
import { begin, fork, reschedule } from './job-forms.ts'
import { schedule } from './schedule-forms.ts'
import type { FormName, FormRequest, WorkForms } from './types.ts'

const forms: Readonly<Record<FormName, readonly [Form, ...WorkKind[]]>> = {
  begin: [begin, 'job', 'workflow'],
  reschedule: [reschedule, 'job'],
  fork: [fork, 'workflow'],
  create: [schedule, 'schedule'],
  edit: [schedule, 'schedule'],
}

function validateRequest(request: FormRequest): readonly [Form, CheckedRequest] {
  requireObject('the request', request)
  const { form, kind, name, fields = {} } = request
  requireOneOf('form', form, Object.keys(forms))
  const [handler, ...kinds] = forms[form]
  requireOneOf(`kind of the form ${form}`, kind, kinds)
  requireKey('name', name)
  requireObject('fields', fields)
  const isNew = form === 'begin' || form === 'create'
  if (!isNew) requireKey('id', request.id as string)
  return [handler, { form, kind, name, id: isNew ? '' : (request.id as string), fields }]
}

/** The names of the fields, never their values. */
function describeForLog({ form, fields }: CheckedRequest): string | undefined {
  const { before, number = 1, id } = fields
  if (form === 'fork') {
    const call = number === 1 ? before : `${before} #${number}`
    return `before ${call}, as ${id}`.slice(0, 400)
  }
  if (form !== 'edit' && form !== 'reschedule') return undefined
  const labels = {
    timing: 'timing',
    dueAtMs: 'due time',
    input: 'input',
    priority: 'priority',
    group: 'group',
    tags: 'tags',
    attemptsMax: 'attempts',
    timeoutMs: 'timeout',
  }
  const changed = Object.entries(labels).filter(([field]) => field in fields)
  return changed.map(([, label]) => label).join(', ') || undefined
}

export function createWorkForms(node: HoldfastNode, log: ActionLog): WorkForms {
  return {
    async form(input) {
      const [handler, request] = validateRequest(input)
      return handler.open(node, request).catch((error: unknown) => {
        const refusal = toRefusal(error)
        if (refusal === undefined) throw error
        return { refusal }
      })
    },
    async submit(input, user) {
      const [handler, request] = validateRequest(input)
      const { form: action, kind, name, fields } = request
      const id = request.id || (typeof fields.id === 'string' ? fields.id.slice(0, 200) : '')
      const ids = id === '' ? undefined : [id]
      const finish = await log.begin({
        user,
        action,
        kind,
        name,
        ids,
        detail: describeForLog(request),
      })
      try {
        await checkFields(fields)
        const result = await handler.submit(node, request)
        const applied = Number(result.isApplied)
        await finish({
          outcome: applied ? 'applied' : 'not-applied',
          applied,
          skipped: 1 - applied,
        })
        return result
      } catch (error) {
        const refusal = toRefusal(error)
        const { outcome, message } = commandFailure(error).error
        // Viewers read the log, and the message of a parser or schema can quote the input.
        const text = refusal?.field === 'input' ? 'the input was refused' : message
        await finish({ outcome, applied: 0, skipped: 0, error: text })
        if (refusal === undefined) throw error
        return { isApplied: false, refusal }
      }
    },
  }
}
