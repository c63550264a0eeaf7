/**
 * The forms that create or change one job, run or schedule. Only operators get them, because they hold inputs.
 */
import type { JobTags } from '../../../../core/ports/jobs/stored-job.ts'
import type { WorkKind } from '../types.ts'

export type FormName = 'begin' | 'reschedule' | 'fork' | 'create' | 'edit'

export type FormTiming =
  { readonly cron: string; readonly timeZone: string } | { readonly everyMs: number }

/** In a change, a field that is absent stays as it is, and `null` removes it. */
export interface FormFields {
  /** The id of the new entry, which makes the request idempotent. */
  readonly id?: string | undefined
  /** JSON text, with `{ "$date": "…" }` and the like. An empty text is no input. */
  readonly input?: string | undefined
  readonly version?: number | undefined
  readonly dueAtMs?: number | undefined
  readonly priority?: number | null | undefined
  readonly group?: string | null | undefined
  readonly tags?: JobTags | null | undefined
  readonly attemptsMax?: number | null | undefined
  readonly timeoutMs?: number | null | undefined
  readonly timing?: FormTiming | undefined
  /** `before` and `number` identify the call at which a run is forked. */
  readonly before?: string | undefined
  readonly number?: number | undefined
  /** The revision that the form loaded. The change is rejected if the entry has changed since. */
  readonly revision?: string | undefined
}

export interface FormRequest {
  readonly form: FormName
  readonly kind: WorkKind
  readonly name: string
  /** The id of the entry to change or fork. */
  readonly id?: string | undefined
  readonly fields?: FormFields | undefined
}

/** A validation error. Nothing was changed. */
export interface FormRefusal {
  /** A name of `FormFields`, or one within `timing`. Absent if no field is at fault. */
  readonly field?: string | undefined
  readonly message: string
}

export interface FormState {
  /** The initial values. */
  readonly values?: FormFields | undefined
  /** By field: what the operator should know about it. A form has the field `version` only if it has a hint. */
  readonly hints?: Readonly<Record<string, string | undefined>> | undefined
  /** What a schedule begins. */
  readonly begins?: 'job' | 'workflow' | undefined
  /** The next due times, in place of the above, if the request has `timing`. */
  readonly times?: readonly number[] | undefined
  readonly refusal?: FormRefusal | undefined
}

export interface SubmitResult {
  readonly id?: string | undefined
  /** `false` without a refusal means that the entry already had these values. */
  readonly isApplied: boolean
  readonly refusal?: FormRefusal | undefined
}

export interface WorkForms {
  /** Loads the form's state, without changing anything. */
  form(request: FormRequest): Promise<FormState>
  /** @param user the operator's name, for the action log. */
  submit(request: FormRequest, user?: string): Promise<SubmitResult>
}
