/**
 * An operator's actions on a rollout, as the console sends them.
 */
import { refuse } from '../../errors.ts'
import { requireInteger, requireObject, requireOneOf, requireText } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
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
export async function operateRollout(node: HoldfastNode, asked: RolloutAction): Promise<void> {
  requireObject('the request', asked)
  requireOneOf('action', asked.action, ['begin', 'hold', 'resume', 'promote', 'roll-back'])
  requireText('name', asked.name, 100)
  const part = node.findPart('rollout', asked.name) as RolloutPart | undefined
  if (part === undefined) throw refuse(`this process has no rollout "${asked.name}"`)
  if (!(await applied(part, asked))) throw refuse('the rollout is not running; nothing was changed')
}

async function applied({ verbs, request }: RolloutPart, asked: RolloutAction): Promise<boolean> {
  const { id } = asked
  switch (asked.action) {
    case 'begin':
      await verbs.begin({ release: asked.release }, { id })
      return true
    case 'roll-back':
      return verbs.cancel(id, 'an operator rolled it back in the console')
    case 'promote':
      requireInteger('step', asked.step, 0, 20)
      return request(id, { action: 'promote', step: asked.step })
    default:
      return request(id, { action: asked.action })
  }
}
