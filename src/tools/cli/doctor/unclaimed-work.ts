/**
 * Finds due work that no process serves, in every namespace of a store.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { silentObserver } from '../../../core/observability/observer.ts'
import type { Driver, DriverContext, Stores } from '../../../core/ports/driver.ts'
import { parseMark } from '../../../core/ports/transfer/move-mark.ts'
import { keyring } from '../../../core/primitives/encryption/keyring.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { encryptedRecords } from '../../../node/encryption/records.ts'
import { portExists } from '../../../node/unclaimed/existing-ports.ts'
import {
  findUnclaimed,
  type ReadContext,
  readers,
  type UnclaimedWork,
} from '../../../node/unclaimed/readers.ts'
import { ServedNames } from '../../../node/unclaimed/served-names.ts'
import { readEnvSecrets } from '../engine-choice.ts'
import type { Finding } from './finding.ts'

const subject = 'unclaimed work'
const namespacesMax = 20

/** @param earlier the findings so far. Reading a store with pending migrations would apply them. */
export async function checkUnclaimedWork(
  driver: Driver<never>,
  runtime: Runtime,
  namespaces: () => Promise<readonly string[]>,
  earlier: readonly Finding[],
): Promise<readonly Finding[]> {
  const isUnreadable = ({ verdict, subject }: Finding): boolean =>
    verdict !== 'good' && ['migrations', 'privileges'].includes(subject)
  if (earlier.some(isUnreadable)) return []
  const findings: Finding[] = []
  try {
    for (const namespace of (await namespaces()).slice(0, namespacesMax)) {
      const found = await readNamespace(driver, { runtime, namespace, observer: silentObserver })
      findings.push(...found.map((work) => toFinding(namespace, work)))
    }
  } catch (error) {
    const text = `${subject} could not be checked: ${errorMessage(error)}`
    findings.push({ verdict: 'doubtful', subject, text })
  }
  return findings
}

async function readNamespace(
  driver: Driver<never>,
  context: DriverContext,
): Promise<readonly UnclaimedWork[]> {
  const { runtime, namespace, observer } = context
  // Without ports, a driver creates nothing.
  const opened = await driver.open({ ...context, ports: [] })
  try {
    const raw = opened as Partial<Stores>
    const secrets = readEnvSecrets()
    const records =
      secrets &&
      raw.records &&
      encryptedRecords(raw.records, keyring(runtime, namespace, secrets), observer)
    const stores: Partial<Stores> = { ...raw, ...(records && { records }) }
    const marks = parseMark(opened.moveMark ?? (await readMoveMark(driver, context))).ports
    const open: ReadContext['open'] = async (port) => {
      const isOldCopy = marks[port]?.state === 'left'
      return !isOldCopy && (await portExists(stores, port)) ? stores[port] : undefined
    }
    const served = await ServedNames.read((await open('records')) && raw.records, [])
    const found: UnclaimedWork[] = []
    for (const reader of Object.values(readers)) {
      const choose: ReadContext['choose'] = (names) => names
      found.push(...(await findUnclaimed(reader, { runtime, namespace, served, open, choose })))
    }
    return found
  } finally {
    await opened.close()
  }
}

/** Without ports, the driver of a server does not read the mark. */
async function readMoveMark(
  driver: Driver<never>,
  context: DriverContext,
): Promise<string | undefined> {
  if (driver.name === 'sqlite') return undefined
  const transfer = await driver.transfer?.(context)
  return transfer?.readMark().finally(transfer.close)
}

function toFinding(namespace: string, { kind, name, count, oldestMs }: UnclaimedWork): Finding {
  const seconds = Math.round(oldestMs / 1_000)
  return {
    verdict: 'doubtful',
    subject,
    found: `${kind} ${name}`,
    text: `${subject}: no running process of "${namespace}" serves the ${kind} "${name}"; ${count} due, the oldest for ${seconds} s`,
    remedy:
      'start a process that defines it. If the name was changed or removed, define it again until its work has ended, or end that work with "holdfast work"',
  }
}
