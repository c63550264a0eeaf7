/**
 * The members of a process group, from `/proc` (see proc(5)): which of them get SIGTERM, and when all have ended.
 * Without `/proc`, the group is signalled and probed as a whole.
 */
import { readdirSync } from 'node:fs'
import { basename } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { signalGroup } from './signals.ts'
import { readProc } from './usage.ts'

interface Member {
  readonly pid: number
  readonly parent: number
}

const pollEveryMs = 50

/** Launchers that pass SIGTERM on to their child, and exit when it does. */
const launcher = /^(npm|npx|pnpm|pnpx|yarn|tsx|cross-env|tini|dumb-init)(-cli)?(\.[cm]?js)?$/

/**
 * Sends each process of the group one SIGTERM. A launcher is left out, because its child would get a second one, which
 * ends a program that listens with `process.once`.
 */
export function terminateGroup(leader: number | undefined): void {
  const members = leader === undefined ? undefined : listMembers(leader)
  const parents = new Set(members?.map(({ parent }) => parent))
  const targets = members?.filter(({ pid }) => !parents.has(pid) || !isLauncher(pid))
  if (targets?.length === members?.length) signalGroup(leader, 'SIGTERM')
  else for (const { pid } of targets ?? []) signal(pid, 'SIGTERM')
}

/** Resolves when no process of the group is running, or when `shouldStop` returns true. */
export async function waitForGroupExit(leader: number, shouldStop: () => boolean): Promise<void> {
  let members: readonly Member[] | undefined = []
  while (process.platform !== 'win32' && !shouldStop() && signal(-leader, 0)) {
    // Reading all of `/proc` is slow, so it is done only when the known members have ended.
    if (members?.every(({ pid }) => readMember(leader, pid) === undefined))
      members = listMembers(leader)
    if (members?.length === 0) return
    await sleep(pollEveryMs)
  }
}

function listMembers(leader: number): readonly Member[] | undefined {
  if (readProc('self/stat') === '') return undefined
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  return pids.flatMap((pid) => readMember(leader, pid) ?? [])
}

/** A zombie is no member: in a container without an init process, nothing ever reaps it. */
function readMember(leader: number, pid: number): Member | undefined {
  const stat = readProc(`${pid}/stat`)
  const [state, parent, group] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return Number(group) === leader && state !== 'Z' ? { pid, parent: Number(parent) } : undefined
}

/** npm replaces its command line with a title such as `npm start`. */
function isLauncher(pid: number): boolean {
  const [first = '', second = ''] = readProc(`${pid}/cmdline`).split('\0')
  const [title = ''] = first.split(' ')
  if (basename(first) !== 'node') return launcher.test(basename(title))
  return second === '--run' || launcher.test(basename(second))
}

function signal(pid: number, name: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, name)
  } catch {
    return false
  }
}
