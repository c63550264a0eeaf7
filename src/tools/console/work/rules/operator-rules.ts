/**
 * Dynamic rules for operators, on the command line and in the console. Every change goes into the action log.
 */

import { CapabilityMissingError } from '../../../../core/errors/errors.ts'
import { commandFailure } from '../../../../core/observability/publications.ts'
import { requireBoolean, requireObject, requireText } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { lazyModule } from '../../../../core/runtime/lazy-module.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import type { RuleBook } from '../../../../features/rules/rule-book.ts'
import type { RuleChange, RuleTarget, RuleValues } from '../../../../features/rules/types.ts'
import { formatRuleValues } from '../../../../features/rules/value-text.ts'
import type { ActionIntent, ActionLog } from '../action-log.ts'
import { findStore } from '../stores.ts'
import type { OperatorRules } from './types.ts'

const loadBook = lazyModule(() => import('../../../../features/rules/rule-book.ts'))
const loadStored = lazyModule(() => import('../../../../features/rules/stored-rules.ts'))

/** The author of a change in a console whose login names nobody. */
const unnamedUser = 'console'

export function createOperatorRules(node: HoldfastNode, log: ActionLog): OperatorRules {
  const book = openOnce(async (): Promise<RuleBook> => {
    const { openStoredRules } = await loadStored()
    return (await loadBook()).createRuleBook(node, openStoredRules(node))
  })
  const hasStore = async (): Promise<boolean> => (await findStore(node, 'records')) !== undefined

  async function logged<Result>(
    intent: ActionIntent,
    change: (rules: RuleBook) => Promise<Result>,
  ): Promise<Result> {
    if (!(await hasStore())) throw new CapabilityMissingError('no engine is named for records')
    const finish = await log.begin(intent)
    try {
      const result = await change(await book())
      await finish({ outcome: result === false ? 'not-applied' : 'applied' })
      return result
    } catch (error) {
      const { outcome, message } = commandFailure(error).error
      await finish({ outcome, error: message })
      throw error
    }
  }

  return {
    list: async (): Promise<readonly RuleTarget[]> =>
      (await hasStore()) ? (await book()).list() : [],
    history: async (): Promise<readonly RuleChange[]> =>
      (await hasStore()) ? (await book()).history() : [],
    async set(request, user) {
      requireObject('the rule', request, ['target', 'values'])
      const { target, values, forMs, seen, keepsExpiry = false } = request
      requireText('target', target, 512)
      requireObject(`values of ${target}`, values)
      requireBoolean('keepsExpiry', keepsExpiry)
      if (seen !== undefined) requireObject('seen', seen)
      const detail = describe(values, forMs)
      return logged({ user, action: 'rules/set', name: target, detail }, (rules) =>
        rules.set(
          target,
          values,
          { forMs, by: user?.trim() || unnamedUser },
          { seen, keepsExpiry },
        ),
      )
    },
    async unset(request, user) {
      requireObject('the rule', request, ['target'])
      const { target, names, seen } = request
      requireText('target', target, 512)
      if (seen !== undefined) requireObject('seen', seen)
      const detail = Array.isArray(names)
        ? names.filter(isPlain).join(' ').slice(0, 200)
        : undefined
      return logged({ user, action: 'rules/unset', name: target, detail }, (rules) =>
        rules.unset(target, { names, by: user?.trim() || unnamedUser }, { seen }),
      )
    },
  }
}

const isPlain = (value: unknown): boolean => typeof value === 'string' || typeof value === 'number'

/** The request has not been validated yet. */
function describe(values: RuleValues, forMs: number | undefined): string {
  const plain = Object.entries(values).filter(([, value]) => isPlain(value))
  const text = formatRuleValues(Object.fromEntries(plain)).slice(0, 200)
  return typeof forMs === 'number' ? `${text} for ${forMs / 1_000} s` : text
}
