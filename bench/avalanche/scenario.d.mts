/** Types of `scenario.mjs`, for its test. */
import type { HoldfastNode } from '../../src/core/ports/node.ts'

export function runScenario(
  node: HoldfastNode,
  plan: { readonly protection: 'policies' | 'deadline' | 'none' } & Record<
    'size' | 'stormFrom' | 'stormTo' | 'seconds',
    number
  >,
): Promise<Record<'browse' | 'checkout' | 'browseMs', readonly number[]>>
