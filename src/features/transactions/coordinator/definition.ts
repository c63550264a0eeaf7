/**
 * Builds the public object of a TCC, two-phase or three-phase commit: its steps, the `Durable` methods and the operator
 * actions.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, type OptionNames } from '../../../core/options/option-names.ts'
import type { Durable, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import { requireRemote } from '../../../core/primitives/remote-branch/require-remote.ts'
import { requireCodec } from '../../../core/values/codec.ts'
import { embedText, sortedText } from '../../../core/values/json/embedded.ts'
import { requireJsonForOthers } from '../../../core/values/json/encode.ts'
import { createSerializer } from '../../../core/values/serializer.ts'
import { claimName } from '../host/node-part.ts'
import { type BeginRequest, createRunMethods } from '../host/run-methods.ts'
import { type JoinOptions, parseJoins } from '../joins/join-options.ts'
import { registrationEndpoint } from '../joins/registration.ts'
import type { HttpEndpoint } from '../remote/endpoint.ts'
import type { ResultReader } from '../steps/step-record.ts'
import {
  type RetainedOptions,
  requireName,
  requireTransaction,
} from '../steps/transaction-options.ts'
import { coordinatorOf } from './coordinator.ts'
import { commitOperator, type OperatorActions } from './operator.ts'
import type { CommitPlan, CommitProtocol } from './protocol.ts'
import { wireNamesOf } from './remote-calls.ts'
import type { PlanStep } from './round.ts'
import { type CommitState, type ProtocolName, pendingBranches, toEnd } from './state.ts'

/** With results of 16_384 characters each, a transaction still fits its record. */
const stepsMax = 12
const inputLengthMax = 65_536

export interface CoordinatedTransaction<Step>
  extends Durable<unknown, End<unknown>>,
    HttpEndpoint,
    OperatorActions {
  step(name: string, step: Step): CoordinatedTransaction<Step>
  each(name: string, step: Step): CoordinatedTransaction<Step>
}

export interface CoordinatedDefinition {
  readonly protocolName: ProtocolName
  readonly name: string
  readonly options: RetainedOptions<unknown> & JoinOptions
  /** The known option names of the transaction, of a local step, and of a remote one if the protocol has them. */
  readonly names: {
    readonly options: OptionNames
    readonly step: OptionNames
    readonly remote?: OptionNames
  }
}

/** @param createProtocol is called after the other arguments have been validated. */
export function defineCoordinated<Step extends object>(
  node: HoldfastNode,
  { protocolName, name, options, names }: CoordinatedDefinition,
  createProtocol: () => CommitProtocol<Step>,
): CoordinatedTransaction<Step> {
  requireNode(node)
  requireTransaction(protocolName, name, options)
  const label = `${protocolName} "${name}"`
  checkOptionNames(node, label, options, names.options)
  const codec = names.options.known.has('codec') ? options.codec : undefined
  requireCodec(`codec of the ${label}`, codec)
  const plan: CommitPlan = {
    protocolName,
    name,
    version: options.version,
    options: { ...options, codec } as RetainedOptions<unknown>,
    inputValues: createSerializer(`input of ${label}`, codec),
    steps: [],
    joins: names.remote && parseJoins(node, label, options),
    protocol: createProtocol(),
    isComplete: false,
  }
  claimName(node, name, 'coordinator')
  const part = coordinatorOf(node)
  part.define(plan)
  const { admit, inOrder } = decisionRunnerOf(node)
  const newId = (): string => node.runtime.random.id('commit-id')
  const planOf = (version: number | undefined): CommitPlan =>
    part.definitions.get(name, version) ?? plan
  const readerOf = (state: CommitState | null): ResultReader => {
    const { inputValues } = planOf(state?.version)
    return (stored) => inputValues.decode(inputValues.requireReadable(stored)) // results have the codec of the input
  }
  function begin(
    input: unknown,
    { id = newId(), tags, isAwaited }: BeginRequest,
  ): Promise<{ readonly id: string }> {
    // Copy the input now, because the caller may change it while this call waits.
    const newest = part.definitions.newest(name)
    const isSentOn = newest.steps.some((step) => step.remote && !step.input && !step.items)
    if (isSentOn && !newest.options.input) requireJsonForOthers(`input of ${label}`, input)
    const stored = embedText(
      sortedText(`input of ${label}`, newest.inputValues.encode(input), inputLengthMax),
    )
    const store = async (): Promise<{ readonly id: string }> => {
      const coordinator = await part.activate(name)
      const checked = await coordinator.validateInput(newest, id, stored)
      await newest.protocol.check?.()
      await coordinator.begin(newest, id, { input: stored, checked, tags }, isAwaited)
      return { id }
    }
    return admit(() => inOrder(`${name}/${id}`, store))
  }
  const transaction: CoordinatedTransaction<Step> = {
    ...commitOperator(node, name, {
      readerOf,
      showsCommit: (state) => planOf(state.version).protocol.showsCommit?.(state),
    }),
    ...registrationEndpoint(node, name, planOf),
    ...createRunMethods(node, {
      name,
      label,
      part,
      newId,
      begin,
      toEnd: ({ state, outcome }) => toEnd(state, outcome, readerOf(state)),
      pendingOf: ({ state }) => pendingBranches(state),
    }),
    step(stepName, step) {
      addStep(node, plan, names, { name: stepName, step, isList: false })
      return transaction
    },
    each(stepName, step) {
      addStep(node, plan, names, { name: stepName, step, isList: true })
      return transaction
    },
  }
  return transaction
}

function addStep(
  node: HoldfastNode,
  plan: CommitPlan,
  names: CoordinatedDefinition['names'],
  { name, step, isList }: { name: string; step: Partial<PlanStep>; isList: boolean },
): void {
  const subject = requireStep(plan, name, step)
  const invalid = (why: string) => new InvalidArgumentError(`${subject} ${why}`)
  const { remote } = step
  const allowed = remote === undefined ? names.step : names.remote
  if (allowed === undefined) throw invalid('is remote; use twoPhaseCommit or tcc for remote steps')
  for (const local of names.step.known) {
    if (!allowed.known.has(local) && Object(step)[local] !== undefined)
      throw invalid(`has both remote and ${local}; expected one of them`)
  }
  const { items, concurrency = 1 } = isList ? step : {}
  const input = remote && !isList ? step.input : undefined
  const known = new Set(allowed.known)
  if (isList) {
    if (remote === undefined && plan.protocolName !== 'TCC')
      throw invalid(
        'has no remote; expected one. A database has one branch, so loop over the items in one step',
      )
    requireHandler(`items of ${subject}`, items)
    requireInteger(`concurrency of ${subject}`, concurrency, 1, 100)
    known.add('items').add('concurrency').delete('input')
  }
  checkOptionNames(node, subject, step, { ...allowed, known })
  if (input !== undefined) requireHandler(`input of ${subject}`, input)
  let address: string | undefined
  if (remote !== undefined) {
    const { protocol, vote } = wireNamesOf(plan.protocolName)
    requireRemote(`remote of ${subject}`, remote, protocol)
    address = remote.addressOf(protocol, vote)
  }
  const timeoutMs = plan.protocol.add(subject, step as never)
  const { codec } = plan.options
  const values = createSerializer(`the result of ${subject}`, codec)
  const inputValues = createSerializer(`the input of ${subject}`, codec, remote !== undefined)
  plan.steps.push({
    name,
    timeoutMs,
    values,
    inputValues,
    remote,
    address,
    input,
    items,
    concurrency,
  })
}

/** @returns the description of the step for error messages. */
function requireStep(plan: CommitPlan, name: string, step: object): string {
  const label = `${plan.protocolName} "${plan.name}"`
  requireName(`name of a step of ${label}`, name)
  const subject = `step "${name}" of ${label}`
  requireObject(subject, step)
  if (plan.isComplete) {
    throw new InvalidArgumentError(
      `cannot add step "${name}" to ${label} after the node's start or its first run; add all steps first`,
    )
  }
  if (plan.steps.length === stepsMax) {
    throw new InvalidArgumentError(
      `${subject} exceeds the limit; expected at most ${stepsMax} steps`,
    )
  }
  if (plan.steps.some((existing) => existing.name === name))
    throw new InvalidArgumentError(`${subject} is defined twice`)
  return subject
}
