/**
 * The user's actions: which are possible in a scene, and how they are described.
 */

import type { Note, Text } from './appearance.ts'
import type { Experiment } from './experiment.ts'
import { linksOf } from './experiment.ts'
import type { Action, Scene } from './scene.ts'

const faultNotes: Readonly<Record<string, (who: string) => Pick<Note, 'text' | 'tone'>>> = {
  kill: (who) => ({ text: [`${who} is killed`, `${who} 被终止`], tone: 'bad' }),
  start: (who) => ({ text: [`${who} starts`, `${who} 启动`] }),
  wipe: (who) => ({ text: [`The disk of ${who} is wiped`, `${who} 的磁盘被清空`], tone: 'bad' }),
  pause: (who) => ({ text: [`${who} is paused`, `${who} 被暂停`], tone: 'warn' }),
  resume: (who) => ({ text: [`${who} goes on`, `${who} 继续运行`] }),
  slow: (who) => ({
    text: [`The clock of ${who} runs at quarter speed`, `${who} 的时钟降为四分之一速度`],
    tone: 'warn',
  }),
  right: (who) => ({
    text: [`The clock of ${who} runs at full speed`, `${who} 的时钟恢复正常速度`],
  }),
  cut: (links) => ({
    text: [`Cut: ${formatLinks(links)}`, `切断：${formatLinks(links)}`],
    tone: 'warn',
  }),
  join: (links) => ({ text: [`Joined: ${formatLinks(links)}`, `恢复：${formatLinks(links)}`] }),
}

const formatLinks = (links: string): string =>
  links.replaceAll(/(\w)(\w)/g, '$1–$2').replaceAll('.', ', ')

export function isPossible(experiment: Experiment, scene: Scene, [verb, target]: Action): boolean {
  if (verb === 'next') {
    const { step, goal } = scene.progress
    return step + 1 < experiment.tour.length && goal === experiment.tour[step]?.goals.length
  }
  if (verb === 'cut' || verb === 'join') {
    const links = linksOf(experiment)
    return target.split('.').every((link) => links.includes(link))
  }
  const member = scene.members.find(({ id }) => id === target)
  if (member === undefined) return false
  const { status, isSlow } = member
  if (verb === 'slow' || verb === 'right') return isSlow === (verb === 'right')
  if (status === 'down')
    return verb === 'start' || (verb === 'wipe' && experiment.counterexample?.fault === 'wipe')
  if (verb === 'kill') return true
  if (status === 'paused') return verb === 'resume'
  return (
    verb === 'pause' ||
    experiment.requests.some(
      (kind) => kind.verb === verb && (kind.members?.includes(target) ?? true),
    )
  )
}

export function describeAction(
  { requests }: Experiment,
  [kind, target]: Action,
  value: string,
): Note {
  const [english, chinese] = requests.find(({ verb }) => verb === kind)?.label ?? []
  const text: Text = [
    `${english} at ${target}${value && `: ${value}`}`,
    `在 ${target} ${chinese}${value && `：${value}`}`,
  ]
  return { kind, value, text, ...faultNotes[kind]?.(target) }
}

/** A to Z, then A2 to Z2, and so on. */
export function valueAt(index: number): string {
  return String.fromCharCode(65 + (index % 26)) + (index < 26 ? '' : Math.floor(index / 26) + 1)
}
