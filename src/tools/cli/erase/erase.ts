/**
 * Runs `holdfast erase`, and prints its report.
 */
import process from 'node:process'
import { buffer } from 'node:stream/consumers'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { erase } from '../../erase/erase.ts'
import type { ErasureReport } from '../../erase/types.ts'
import { printLine } from '../command-line/output.ts'
import { importEngineModule } from '../engine-choice.ts'
import { openNode } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'

interface EraseValues extends StoreValues {
  readonly text: readonly string[] | undefined
  readonly confirm: boolean
  readonly json: boolean
}

export async function runErase(given: EraseValues): Promise<number> {
  const { confirm, engine } = given
  const text = await collectValues(given.text)
  const databases = engine === undefined ? [] : ((await importEngineModule(engine)).databases ?? [])
  const node = await openNode(given)
  const report = await erase(node, { text, confirm, databases }).finally(() => node.stop())
  const lines = given.json ? [JSON.stringify(report)] : formatReport(report, confirm)
  for (const line of lines) printLine(line)
  return report.isClean ? 0 : 1
}

async function collectValues(given: readonly string[] | undefined): Promise<readonly string[]> {
  const named = given?.filter((value) => value !== '-') ?? []
  const readsInput = given === undefined ? !process.stdin.isTTY : given.includes('-')
  const values = readsInput ? [...named, ...parseLines(await buffer(process.stdin))] : named
  if (values.length > 0) return values
  throw new InvalidArgumentError(
    'no value was given; expected --text VALUE, or one value a line on standard input',
  )
}

/** Windows PowerShell and Notepad also write UTF-16. A wrong guess of the encoding would find nothing, and report success. */
function parseLines(bytes: Uint8Array): readonly string[] {
  const [first, second] = bytes
  let encoding = 'utf-8'
  if (first === 0xff && second === 0xfe) encoding = 'utf-16le'
  if (first === 0xfe && second === 0xff) encoding = 'utf-16be'
  const text = new TextDecoder(encoding).decode(bytes)
  if (text.includes('\uFFFD') || text.includes('\0'))
    throw new InvalidArgumentError('standard input is in another encoding; expected UTF-8')
  const lines = text.split(/[\r\n]+/).filter((line) => line.trim() !== '')
  requireNoTable(lines)
  return lines
}

const columnName = /^(e-?mail|phone|mobile|name|address|value|邮箱|电话|手机号?|姓名|地址)$/i

/** A row of a table would match nothing, and the name of a column would match everybody's data. */
function requireNoTable(lines: readonly string[]): void {
  const index = lines.findIndex((line) => {
    const isQuoted = line.startsWith('"') && line.trimEnd().endsWith('"')
    const hasColumns = line.trim().includes('\t') || (line.includes('@') && /[,;]/.test(line))
    return isQuoted || hasColumns || columnName.test(line.trim())
  })
  if (index === -1) return
  throw new InvalidArgumentError(
    `value ${index + 1} of standard input looks like a header or row of a table; expected one value a line, without quotes. If it is meant literally, pass it as --text`,
  )
}

function formatReport(report: ErasureReport, isConfirmed: boolean): readonly string[] {
  const lines: string[] = []
  for (const { feature, name, found, erased, remaining } of report.findings) {
    const counts = isConfirmed ? `${found} found, ${erased} erased` : `${found} found`
    lines.push(`${name === '' ? feature : `${feature} "${name}"`}: ${counts}`)
    for (const { reason, count, remedy, ids } of remaining) {
      const shown = ids.length === 0 ? '' : ` (${ids.join(', ')}${count > ids.length ? ', …' : ''})`
      lines.push(
        reason === 'not-confirmed'
          ? `  ${count} can be erased`
          : `  ${count} ${reason}${shown}: ${remedy}`,
      )
    }
  }
  for (const { what, reason, remedy } of report.unsearched)
    lines.push(`not searched: ${what}: ${reason}; ${remedy}`)
  for (const { what, remedy } of report.notCovered) lines.push(`not covered: ${what}; ${remedy}`)
  return [...lines, `searched: ${formatEngines(report)}`, verdictOf(report, isConfirmed)]
}

function formatEngines({ engines }: ErasureReport): string {
  const ports = Object.keys(engines)
  return [...new Set(Object.values(engines))]
    .map((engine) => `${engine} (${ports.filter((port) => engines[port] === engine).join(', ')})`)
    .join(', ')
}

function verdictOf({ isClean, findings }: ErasureReport, isConfirmed: boolean): string {
  if (isClean)
    return findings.length === 0 ? 'No value was found.' : 'All that was found is erased.'
  if (isConfirmed) return 'Something remains, or could not be searched.'
  return 'Nothing was changed. To erase, add --confirm.'
}
