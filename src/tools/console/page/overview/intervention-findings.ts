/**
 * Findings about what operators have forced, paused or held. It stays so until an operator reverts it, and is easily forgotten.
 */
import type { RuleTarget } from '../../../../features/rules/types.ts'
import { visibleText } from '../../work/visible-text.ts'
import type { ConsoleView } from '../data/view.ts'
import { formatCount, formatDuration } from '../parts/quantity.tsx'
import { selectQueues } from '../queues/queue-list.ts'
import { selectRollouts } from '../releases/release-list.ts'
import { listOverrides, type Override } from '../rules/rule-list.ts'
import { listDrains } from '../services/drains.ts'
import type { Finding } from './finding.ts'

export function interventionFindings(view: ConsoleView, rules: readonly RuleTarget[]): Finding[] {
  const overrides = listOverrides(rules)
  return [
    ...checkForcedCircuits(overrides, view.nowMs),
    ...checkUnappliedRules(rules),
    ...checkDrains(view, overrides),
    ...checkPausedConsumers(view),
    ...checkHeldRollouts(view),
  ]
}

function checkForcedCircuits(overrides: readonly Override[], nowMs: number): Finding[] {
  return overrides
    .filter(({ name }) => name === 'circuit')
    .map(({ target, value, by, expiresAtMs, processes }) => {
      const isOpen = value === 'open'
      const effect = isOpen ? 'Every call is refused.' : 'Calls are made even if all of them fail.'
      const end = expiresAtMs
        ? `expires in ${formatDuration(expiresAtMs - nowMs)}`
        : 'never expires'
      return {
        tone: isOpen ? 'bad' : 'warn',
        hurt: [formatCount(processes.length), 'forced'],
        title: `The circuit of ${visibleText(target.slice('policy/'.length))} is forced ${value}`,
        why: `${effect} ${visibleText(by)} set the rule, which ${end}.`,
        remedy: 'Remove the override when it is no longer needed.',
        at: ['rules'],
      }
    })
}

function checkUnappliedRules(rules: readonly RuleTarget[]): Finding[] {
  return rules.flatMap(({ target, processes }): Finding[] => {
    const refusing = processes.filter(({ errors }) => errors.length > 0)
    const [first] = refusing
    if (first === undefined) return []
    return [
      {
        tone: 'warn',
        hurt: [formatCount(refusing.length), 'not applied'],
        title: `A rule of ${visibleText(target)} is not applied`,
        why: visibleText(`${first.process} says: ${first.errors[0]}`),
        at: ['rules'],
      },
    ]
  })
}

function checkDrains(view: ConsoleView, overrides: readonly Override[]): Finding[] {
  return listDrains(view, overrides).map(({ service, instance, isByRule }) => ({
    tone: 'warn',
    hurt: ['1', 'drained'],
    title: visibleText(`${instance} is drained from ${service}`),
    why: isByRule ? 'A rule gives it the weight 0.' : 'It gets no new calls until it is put back.',
    at: isByRule ? ['rules'] : ['processes', instance],
  }))
}

/** The finding about an ageing queue names its paused consumers itself. */
function checkPausedConsumers(view: ConsoleView): Finding[] {
  return selectQueues(view).flatMap(({ name, ages, consumers }): Finding[] => {
    const paused = consumers.filter(({ isPaused, old }) => isPaused && !old)
    if (ages || paused.length === 0) return []
    return [
      {
        tone: 'warn',
        hurt: [formatCount(paused.length), 'paused'],
        title: `A consumer of ${name} is paused`,
        why: `It takes no messages in ${paused.map(({ instance }) => instance).join(', ')}.`,
        at: ['queues', name],
      },
    ]
  })
}

function checkHeldRollouts(view: ConsoleView): Finding[] {
  return selectRollouts(view).flatMap(({ part: { service, last } }): Finding[] => {
    if (!last?.isHeld || last.end !== undefined) return []
    return [
      {
        tone: 'warn',
        hurt: [`${last.percents[last.step]} %`, 'held'],
        title: `The rollout of ${service} ${last.release} is held`,
        why: 'It stays at this step until an operator lets it go on.',
        at: ['releases'],
      },
    ]
  })
}
