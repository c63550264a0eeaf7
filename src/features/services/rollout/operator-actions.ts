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

export type RolloutAction = { readonly name: string; readonly id: string } & (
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
  if (!(await applyAction(part, input)))
    throw refuse('the rollout is not running; nothing was changed')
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
