/**
 * Collectors of real files in a temporary folder, which the simulator cannot give: it has no gzip, links or file times.
 */
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { type Logs, type LogsOptions, logs } from '../../../../src/api/observability.ts'
import { holdfast } from '../../../../src/index.ts'

export interface Warning {
  readonly name: string
  readonly fields: Readonly<Record<string, unknown>>
}

export function realFiles() {
  const root = fs.mkdtempSync(`${tmpdir()}/holdfast-logs-`)
  const warnings: Warning[] = []
  const event = (name: string, fields = {}): void => {
    if (name.startsWith('log')) warnings.push({ name, fields })
  }
  const otherwise = sqlite(`${root}/logs.db`)
  const node = holdfast({ namespace: 'test', otherwise, observe: [{ event }] })
  return {
    root,
    node,
    warnings,
    /** Unless `everyMs` is given, it looks at the files only in `flush` and `stop`. */
    collector: (name: string, options: Pick<LogsOptions, 'files'> & Partial<LogsOptions>): Logs =>
      logs(node, name, { retainMs: 86_400_000, everyMs: 60_000, ...options }),
    async [Symbol.asyncDispose]() {
      await node.stop()
      fs.rmSync(root, { recursive: true, force: true })
    },
  }
}

export type RealFiles = ReturnType<typeof realFiles>
