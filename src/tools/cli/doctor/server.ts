/**
 * Findings about a server, which its driver supplies. No finding repeats the URL, which may hold a password.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { redact } from '../../../core/errors/redact.ts'
import { silentObserver } from '../../../core/observability/observer.ts'
import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { schemeOf, serverDriver } from '../store/drivers.ts'
import type { Finding } from './finding.ts'
import { checkTablesOnServer } from './tables.ts'
import { checkUnclaimedWork } from './unclaimed-work.ts'

const timeoutMs = 60_000

/** @throws {InvalidArgumentError} */
export function createDriver(url: string, schema: string | undefined): Promise<Driver<never>> {
  if (schema !== undefined && !schemeOf(url)?.startsWith('postgres')) {
    throw new InvalidArgumentError('--schema was given; expected it only with a URL of Postgres')
  }
  const driver = serverDriver(url, { schema })
  if (driver === undefined) {
    throw new InvalidArgumentError(
      'the URL is of no engine that can be checked; expected postgres://…, mysql://…, mariadb://…, redis://…, rediss://… or sqlite:FILE',
    )
  }
  return driver
}

/**
 * A server that cannot be checked is a bad finding, so that `--json` always prints a report.
 * @param url only to hide its password.
 */
export async function checkServer(
  driver: Driver<never>,
  namespace: string,
  url = '',
): Promise<readonly Finding[]> {
  if (driver.examine === undefined) {
    throw new InvalidArgumentError(
      `the driver "${driver.name}" has no checks; expected postgres(), mysql(), mariadb() or redis()`,
    )
  }
  const runtime = nodeRuntime()
  // Each stage below replaces or extends `findings`, so a timeout reports the stages that have finished, or else this entry.
  let findings = [unreachable(`no answer within ${timeoutMs / 1_000} s`)]
  const context = { runtime, namespace, observer: silentObserver }
  const diagnosing = driver.examine(context).then(
    async (results) => {
      findings = results.map(toFinding)
      const more = await checkTablesOnServer(driver, context)
      // A driver knows only its own migrations, and may call them good while those of a feature are pending. So a finding
      // about the tables replaces a good finding of the driver with the same subject.
      const isOutdone = ({ verdict, subject }: Finding): boolean =>
        verdict === 'good' && more.some((other) => other.subject === subject)
      findings = [...findings.filter((finding) => !isOutdone(finding)), ...more]
      const namespaces = async (): Promise<readonly string[]> => {
        const stored = (await driver.namespaces?.({ runtime })) ?? []
        // A database that has only outboxes lists none.
        return stored.length === 0 && 'database' in driver.offers ? [namespace] : stored
      }
      findings.push(...(await checkUnclaimedWork(driver, runtime, namespaces, findings)))
    },
    (error: unknown) => {
      findings = [unreachable(redactPassword(errorMessage(error), url))]
    },
  )
  await settledWithin(runtime.timers, timeoutMs, diagnosing)
  await runtime.close()
  return findings
}

const unreachable = (reason: string): Finding => ({
  verdict: 'bad',
  subject: 'connection',
  text: `the server could not be checked: ${reason}`,
})

function toFinding(finding: ServerFinding): Finding {
  const { setting: subject, found, server } = finding
  const fields = { subject, found, ...(server !== undefined && { server }) }
  const text = `${server === undefined ? '' : `${server}: `}${subject}: ${found}`
  if (finding.severity === 'ok') return { verdict: 'good', ...fields, text }
  const verdict = finding.severity === 'error' ? 'bad' : 'doubtful'
  return { verdict, ...fields, text: `${text}; ${finding.breaks}`, remedy: finding.change }
}

/**
 * A server or client may quote a password without its URL, as Redis does with the arguments of an unknown command. A password
 * such as "postgres" is also the name of a driver or a user. Hiding that name would garble the message and betray the password.
 */
function redactPassword(message: string, url: string): string {
  const passwords = [/:\/\/[^:@]*:(.+)@/, /[?&]password=([^&#]+)/].flatMap(
    (pattern) => pattern.exec(url)?.[1] ?? [],
  )
  return [...passwords, ...passwords.map(tryDecode)].reduce(
    (text, password) =>
      text.replaceAll(password, (found, at: number) =>
        isName(text.slice(0, at), found, text.slice(at + found.length)) ? found : '***',
      ),
    redact(message),
  )
}

/**
 * Whether a plain word is part of a longer word or a path, or names a function, scheme, package, user or database. Only a password
 * of at most ten lower-case letters can stay visible. With the password `postgres`, the texts `postgres://`, `postgres()` and
 * `user "postgres"` are kept, whereas `AUTH postgres` becomes `AUTH ***`.
 */
function isName(before: string, word: string, after: string): boolean {
  return (
    /^[a-z]{1,10}$/.test(word) &&
    (/([a-z/-]|npm install |(package|user|role|database) ["'])$/i.test(before) ||
      /^([a-z]|\(\)|:\/\/)/i.test(after))
  )
}

function tryDecode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text // a stray percent sign
  }
}
