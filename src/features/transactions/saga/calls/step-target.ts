/**
 * What a step calls: local handlers or a remote branch, once or for each item of a list.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { requireHandler, requireInteger } from '../../../../core/options/arguments.ts'
import { type OptionNames, optionNames } from '../../../../core/options/option-names.ts'
import { requireRemote } from '../../../../core/primitives/remote-branch/require-remote.ts'
import type { RemoteBranch } from '../../../../core/primitives/remote-branch/types.ts'
import type { RemoteSagaStep, SagaItems, SagaStep } from '../../steps/step.ts'

export type StepOptions = Partial<
  SagaStep<unknown, unknown, unknown> &
    RemoteSagaStep<unknown, unknown, unknown, unknown> &
    SagaItems<unknown, unknown, unknown>
>

export interface StepTarget {
  readonly run?: StepOptions['run']
  readonly compensate: StepOptions['compensate'] | 'remote'
  readonly remote?: RemoteBranch
  readonly address?: string
  /** Computes the items, or the input of a remote step. */
  readonly derive?: StepOptions['input']
  readonly each?: { readonly concurrency: number }
}

export function stepOptionNames(isEach: boolean, isRemote: boolean): OptionNames {
  return optionNames<Record<string, unknown>>(
    {
      run: true,
      compensate: true,
      remote: true,
      pivot: true,
      refusalIsFinal: true,
      timeoutMs: true,
      attemptsMax: true,
      retry: true,
      ...(isEach ? { items: true, concurrency: true } : isRemote && { input: true }),
    },
    {
      undo: 'compensate',
      rollback: 'compensate',
      compensation: 'compensate',
      cancel: 'compensate',
      attempts: 'attemptsMax',
      retries: 'attemptsMax',
      backoff: 'retry',
      startToCloseTimeout: 'timeoutMs',
    },
  )
}

/** @throws {InvalidArgumentError} */
export function planTarget(
  subject: string,
  options: StepOptions,
  isEach: boolean,
  isForwardOnly: boolean,
): StepTarget {
  const { run, compensate, remote, input } = options
  const list = isEach ? planList(subject, options) : {}
  if (remote === undefined) {
    requireHandler(`run of ${subject}`, run)
    if (compensate !== undefined) requireHandler(`compensate of ${subject}`, compensate)
    return { run, compensate, ...list }
  }
  if (run !== undefined || compensate !== undefined)
    throw new InvalidArgumentError(
      `${subject} has remote and its own handlers; expected one or the other`,
    )
  if (!isEach && options.items !== undefined)
    throw new InvalidArgumentError(`${subject} has items; add it with each()`)
  const isUndone = !isForwardOnly && !remote?.omitsCompensation
  requireRemote(`remote of ${subject}`, remote, 'saga', isUndone ? undefined : ['action'])
  if (input !== undefined) requireHandler(`input of ${subject}`, input)
  const address = remote.addressOf('saga', 'action')
  return {
    remote,
    address,
    compensate: isUndone ? 'remote' : undefined,
    derive: input,
    ...list,
  }
}

function planList(subject: string, { items, input, pivot, concurrency = 1 }: StepOptions) {
  requireHandler(`items of ${subject}`, items)
  requireInteger(`concurrency of ${subject}`, concurrency, 1, 100)
  if (pivot)
    throw new InvalidArgumentError(
      `${subject} cannot be the pivot, because its items take effect separately; add a pivot before or after it`,
    )
  if (input !== undefined)
    throw new InvalidArgumentError(
      `${subject} has input; expected items to return the input of each call`,
    )
  return { derive: items, each: { concurrency } }
}
