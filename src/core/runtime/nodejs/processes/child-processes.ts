/**
 * Child processes on Node, started through a watchdog process. If either the parent or the watchdog dies, the other one
 * kills the children.
 */

import { type ChildProcess, fork } from 'node:child_process'
import { availableParallelism, totalmem } from 'node:os'
import { errorMessage } from '../../../errors/describe-error.ts'
import type { ChildProcesses, Program } from '../../processes/child-processes.ts'
import { requirePackageFile } from '../package-files/location.ts'
import { signalGroup } from './signals.ts'
import { readUsage } from './usage.ts'
import type { FromWatchdog, ToWatchdog } from './watchdog-main.ts'

export function nodeChildProcesses(): ChildProcesses {
  const main = requirePackageFile(
    'core/runtime/nodejs/processes/watchdog-main.js',
    'running child processes',
  )
  const children = new Map<number, { pid?: number | undefined; exited(how: string): void }>()
  let watchdog: ChildProcess | undefined
  let lastId = 0
  let fenceAtMs = 0

  function send(message: ToWatchdog): void {
    if (watchdog?.connected) watchdog.send(message, () => {})
  }

  function receive(message: FromWatchdog): void {
    const child = children.get(message.id)
    if (child === undefined) return
    if (message.type === 'spawned') child.pid = message.pid
    else if (children.delete(message.id)) child.exited(message.how)
  }

  function onWatchdogExit(reason: unknown): void {
    watchdog = undefined
    for (const [id, { pid }] of children) {
      signalGroup(pid, 'SIGKILL')
      receive({ type: 'exited', id, how: `the watchdog ended (${reason})` })
    }
  }

  function startWatchdog(): void {
    const started = fork(main, {
      // A group of its own: a signal to the group of the parent must not reach it.
      detached: true,
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: '' },
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    })
    watchdog = started
    started.on('message', receive)
    // `close` comes after the last message.
    for (const end of ['error', 'close']) {
      started.on(end, (reason, signal) => started === watchdog && onWatchdogExit(signal ?? reason))
    }
    send({ type: 'fence', atMs: fenceAtMs })
  }

  const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || totalmem())
  return {
    resources: { cpu: availableParallelism(), memoryMb: Math.floor(memoryBytes / 2 ** 20) },
    spawn(program) {
      const id = ++lastId
      const exited = new Promise<string>((resolve) => children.set(id, { exited: resolve }))
      const environment = { ...(process.env as Program['environment']), ...program.environment }
      try {
        if (watchdog === undefined) startWatchdog()
        send({ type: 'spawn', id, program: { ...program, environment } })
      } catch (error) {
        receive({ type: 'exited', id, how: errorMessage(error) })
      }
      return {
        exited,
        pid: () => children.get(id)?.pid,
        usage() {
          const pid = children.get(id)?.pid
          return pid === undefined ? undefined : readUsage(pid)
        },
        terminate: (drainMs) => send({ type: 'terminate', id, drainMs }),
      }
    },
    fenceAt(atMs) {
      fenceAtMs = atMs
      send({ type: 'fence', atMs })
    },
    async close() {
      const closing = watchdog
      if (!closing?.connected || closing.exitCode !== null || closing.signalCode !== null) return
      await new Promise((resolve) => closing.once('exit', resolve).disconnect())
      onWatchdogExit('closed')
    },
  }
}
