/**
 * An operator's actions on a rollout, as the console sends them.
 */
import { refuse } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireOneOf,
  requireText,
} from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RolloutPart } from './rollout-part.ts'
import type { OperatorRequest } from './rollout-state.ts'

/** What the operator's page showed. An action that gives a release more users is refused if that has changed. */
interface Seen {
  readonly present?: string | undefined
  readonly step?: number
  readonly isHeld?: boolean
}

export type RolloutAction = { readonly name: string; readonly id: string; readonly seen?: Seen } & (
  | OperatorRequest
  | { readonly action: 'roll-back' }
  | { readonly action: 'begin'; readonly release: string }
)

/**
 * @param input is untrusted.
 * @throws a refusal if nothing was changed.
 */
export async function operateRollout(node: HoldfastNode, input: RolloutAction): Promise<void> {
  requireObject('the request', input)
  requireOneOf('action', input.action, ['begin', 'hold', 'resume', 'promote', 'roll-back'])
  requireText('name', input.name, 100)
  const part = node.findPart('rollout', input.name) as RolloutPart | undefined
  if (part === undefined) throw refuse(`this process has no rollout "${input.name}"`)
  if (input.seen !== undefined) await requireUnchanged(part, input, input.seen)
  if (!(await applyAction(part, input)))
    throw refuse('the rollout is not running; nothing was changed')
}

async function requireUnchanged(
  part: RolloutPart,
  { action, id }: RolloutAction,
  seen: Seen,
): Promise<void> {
  requireObject('seen', seen)
  if (action === 'hold' || action === 'roll-back') return
  if (action === 'begin') {
    const present = await part.readPresent()
    if (present !== seen.present) throw refuse(`${present} has become the present release`)
    return
  }
  const state = await part.readState(id)
  if (state === undefined) return
  if (state.step !== seen.step)
    throw refuse(`the rollout has gone on to ${state.percents[state.step]} %`)
  if (state.isHeld && !seen.isHeld) throw refuse('another operator has put the rollout on hold')
}

async function applyAction(
  { verbs, request }: RolloutPart,
  input: RolloutAction,
): Promise<boolean> {
  const { id } = input
  switch (input.action) {
    case 'begin':
      await verbs.begin({ release: input.release }, { id })
      return true
    case 'roll-back':
      return verbs.cancel(id, 'an operator rolled it back in the console')
    case 'promote':
      requireInteger('step', input.step, 0, 20)
      return request(id, { action: 'promote', step: input.step })
    default:
      return request(id, { action: input.action })
  }
}
