/**
 * A TLS connection to memcached. The TLS of `Runtime` has a handshake of its own, which only Holdfast's listeners know.
 */
import { isIP } from 'node:net'
import { connect } from 'node:tls'
import { errorMessage } from '../../core/errors/describe-error.ts'
import { UnavailableError } from '../../core/errors/errors.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { requireValid, watchServerCertificate } from '../../core/runtime/nodejs/tls/certificates.ts'
import { scheduleTimeout } from '../../core/runtime/sleep.ts'
import { type ClientTls, loadTls } from '../../core/runtime/tls/credentials.ts'
import type { Stream } from './session.ts'

/** The stream does not keep the process alive. @throws {UnavailableError} @throws {ConfigurationError} */
export function tlsStream(
  timers: Timers,
  address: string,
  tls: ClientTls,
  timeoutMs: number,
): Promise<Stream> {
  const colon = address.lastIndexOf(':')
  const host = address.slice(0, colon).replace(/^\[|\]$/g, '')
  const target = { host, port: Number(address.slice(colon + 1)) }
  return new Promise((resolve, reject) => {
    let abandon = (): void => {}
    let isLate = false
    function fail(why: string, cause?: unknown): void {
      timer.cancel()
      abandon()
      reject(
        new UnavailableError(`no TLS connection to memcached at ${address}: ${why}`, { cause }),
      )
    }
    const timer = scheduleTimeout(timers, timeoutMs, () => {
      isLate = true
      fail(`no answer within ${timeoutMs} ms; check that the server has TLS on`)
    })
    loadTls(tls, 'server')
      .then((certificates) => {
        if (isLate) return
        requireValid(certificates)
        const socket = connect({
          ...target,
          ...(!isIP(host) && { servername: host }),
          ...certificates,
        })
        const problem = watchServerCertificate(socket)
        abandon = () => void socket.destroy()
        socket.on('error', (cause) => fail(problem() ?? errorMessage(cause), cause))
        socket.once('secureConnect', () => {
          timer.cancel()
          socket.setNoDelay(true).unref()
          resolve({
            receive: ({ data, ended, failed }) =>
              void socket.on('data', data).on('error', failed).on('close', ended),
            write: (bytes) => socket.write(bytes),
            destroy: abandon,
          })
        })
      })
      .catch((error: unknown) => {
        timer.cancel()
        reject(error)
      })
  })
}
