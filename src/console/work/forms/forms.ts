/**
 * Dispatches form requests. It validates them, because they come straight from a browser, and logs every submission.
 */

import { requireKey } from '../../../jobs/core/options.ts'
import { commandFailure } from '../../../observability/publications.ts'
import { requireObject, requireOneOf } from '../../../ports/arguments.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { ActionLog } from '../action-log.ts'
import type { WorkKind } from '../contract.ts'
import type { FormName, FormRequest, WorkForms } from './contract.ts'
import { type CheckedRequest, checkFields, type Form, refusalOf } from './fields.ts'
import { begin, fork, reschedule } from './job-forms.ts'
import { schedule } from './schedule-forms.ts'

const forms: Readonly<Record<FormName, readonly [Form, ...WorkKind[]]>> = {
  begin: [begin, 'job', 'workflow'],
  reschedule: [reschedule, 'job'],
  fork: [fork, 'workflow'],
  create: [schedule, 'schedule'],
  edit: [schedule, 'schedule'],
}

function checked(request: FormRequest): readonly [Form, CheckedRequest] {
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
function detailOf({ form, fields }: CheckedRequest): string | undefined {
  const { before, number = 1, id } = fields
  if (form === 'fork') {
    const call = number === 1 ? before : `${before} #${number}`
    return `before ${call}, as ${id}`.slice(0, 400)
  }
  if (form !== 'edit' && form !== 'reschedule') return undefined
  const words = {
    ...{ timing: 'timing', dueAtMs: 'due time', input: 'input', priority: 'priority' },
    ...{ group: 'group', tags: 'tags', attemptsMax: 'attempts', timeoutMs: 'timeout' },
  }
  const changed = Object.entries(words).filter(([field]) => field in fields)
  return changed.map(([, word]) => word).join(', ') || undefined
}

export function workForms(node: HoldfastNode, log: ActionLog): WorkForms {
  return {
    async form(given) {
      const [handler, request] = checked(given)
      return handler.open(node, request).catch((error: unknown) => {
        const refusal = refusalOf(error)
        if (refusal === undefined) throw error
        return { refusal }
      })
    },
    async submit(given, user) {
      const [handler, request] = checked(given)
      const { form: action, kind, name, fields } = request
      const id = request.id || (typeof fields.id === 'string' ? fields.id.slice(0, 200) : '')
      const ids = id === '' ? undefined : [id]
      const end = await log.begin({ user, action, kind, name, ids, detail: detailOf(request) })
      try {
        await checkFields(fields)
        const submitted = await handler.submit(node, request)
        const applied = Number(submitted.isApplied)
        await end({ outcome: applied ? 'applied' : 'not-applied', applied, skipped: 1 - applied })
        return submitted
      } catch (error) {
        const refusal = refusalOf(error)
        const { outcome, message } = commandFailure(error).error
        // Viewers read the log, and the message of a parser or schema can quote the input.
        const text = refusal?.field === 'input' ? 'the input was refused' : message
        await end({ outcome, applied: 0, skipped: 0, error: text })
        if (refusal === undefined) throw error
        return { isApplied: false, refusal }
      }
    },
  }
}
