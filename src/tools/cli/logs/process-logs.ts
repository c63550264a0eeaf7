/**
 * Writes the output of each instance of `holdfast up` to `logs/<instance>.log` in the data folder. Indexing starts with the
 * first search, so unread logs cost only the writes.
 */

import { renameSync, statSync } from 'node:fs'
import { errorText } from '../../../core/errors/describe-error.ts'
import { appendPrivateFile, makePrivateFolder } from '../../../core/runtime/nodejs/private-files.ts'
import { parseLine } from '../../../features/logs/line-parser.ts'
import type { Supervisor } from '../up/supervisor.ts'

export interface ProcessLogs {
  write(instance: string, line: string): void
  /** Logs the state changes of the instances, and returns the supervisor with a log search command added. */
  attach(supervisor: Supervisor): Supervisor
}

/** This cannot clash with an instance name, which always ends in a number. */
const supervisorName = 'supervisor'
/** A file is rotated at this size, and one rotated file is kept. */
const fileBytesMax = 16_000_000
const retainMs = 7 * 86_400_000
const levelOfState: Readonly<Record<string, string>> = { resting: 'warn', quarantined: 'error' }

async function openCollector(name: string, folder: string) {
  const { holdfast } = await import('../../../node/index.ts')
  const { sqlite } = await import('../../../drivers/sqlite/driver.ts')
  const { logs } = await import('../../../features/logs/logs.ts')
  const node = holdfast({ namespace: supervisorName, otherwise: sqlite(`${folder}/index.db`) })
  const options = { files: [`${folder}/*.log`], retainMs, machine: supervisorName }
  return { node, collected: logs(node, name, options) }
}

export function createProcessLogs(planName: string, dataFolder: string): ProcessLogs {
  const name = planName.slice(0, 50)
  const folder = `${dataFolder}/logs`
  makePrivateFolder(folder)
  const states = new Map<string, string>()
  let opened: ReturnType<typeof openCollector> | undefined
  let isFailing = false

  function write(instance: string, line: string): void {
    const path = `${folder}/${instance}.log`
    const needsTime = /^[^\s{]/.test(line) && parseLine(line).atMs === undefined
    try {
      appendPrivateFile(path, needsTime ? `${new Date().toISOString()} ${line}\n` : `${line}\n`)
      if (statSync(path).size > fileBytesMax) renameSync(path, `${path}.1`)
      isFailing = false
    } catch (error) {
      // A full disk must not end the supervisor; the line is on its standard output, too.
      if (!isFailing) process.stderr.write(`holdfast: cannot write ${path}: ${errorText(error)}\n`)
      isFailing = true
    }
  }

  function attach(supervisor: Supervisor): Supervisor {
    supervisor.subscribe(() => {
      for (const { instance, state, paused, lastExit } of supervisor.statuses()) {
        const level = levelOfState[state]
        const line = level
          ? `${level}: ${instance} ${lastExit === 'exit 0' ? 'ended' : `died (${lastExit})`} and is ${state}`
          : `info: ${instance} is ${paused ? 'paused' : state}`
        const isUnstarted = state === 'stopped' && lastExit === undefined
        if (!isUnstarted && states.get(instance) !== line) write(instance, line)
        states.set(instance, line)
      }
    })
    return {
      ...supervisor,
      snapshots: async (timeoutMs) => ({
        ...(await supervisor.snapshots(timeoutMs)),
        [supervisorName]: { commands: { [`logs/${name}/find`]: 'act' } },
      }),
      async ask(instance, request) {
        if (instance !== supervisorName) return supervisor.ask(instance, request)
        opened ??= openCollector(name, folder)
        const { node, collected } = await opened
        await node.start()
        // After a timeout, the response reports how much is not yet indexed.
        await collected.flush({ timeoutMs: 1_000 }).catch(() => {})
        return node.publications.run(request, AbortSignal.timeout(request.timeoutMs))
      },
      async stop(drainMs) {
        await supervisor.stop(drainMs)
        await (await opened)?.node.stop({ drainMs: 0 })
      },
    }
  }

  return { write, attach }
}
