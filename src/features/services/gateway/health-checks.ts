/**
 * The active health checks of a route or an upstream: an HTTP GET, or `Check` of gRPC's health service.
 */
import { CapabilityMissingError, UnavailableError } from '../../../core/errors/errors.ts'
import type { HttpUpstream } from '../../../core/runtime/http/exchange.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { ActiveChecks } from '../health/active-checks.ts'
import { grpcStatusNames } from '../http/response-result.ts'
import type { HealthCheck, Route } from './route-options.ts'

/** @param inherited the `health` of the gateway. */
export function healthChecks(
  { network }: Pick<Runtime, 'network'>,
  route: Pick<Route, 'health' | 'protocol'>,
  inherited: HealthCheck | undefined,
  upstream: HttpUpstream | undefined,
): ActiveChecks | undefined {
  const health = route.health ?? inherited
  if (!health) return undefined
  const { everyMs, path, grpc, host } = health
  const timeoutMs = Math.min(Math.max(everyMs, 1_000), 10_000)

  /** @returns why the endpoint is unhealthy. */
  async function check(address: string, signal: AbortSignal): Promise<string | undefined> {
    const target = { address, host }
    if (path === undefined) return checkGrpc(upstream, target, grpc === true ? '' : grpc, signal)
    const request = {
      url: `http://${address}${path}`,
      address: address.replace(/^\[|\]?:\d+$/g, '').toLowerCase(),
      headers: host === undefined ? {} : { host },
      timeoutMs,
      signal,
    }
    const status =
      (await upstream?.probe(address, path, signal, host)) ??
      (await network.request({ method: 'GET', ...request })).status
    if (status >= 200 && status < 300) return undefined
    if (status !== 415 || route.protocol !== 'http/2' || route.health) return `HTTP ${status}`
    // gRPC servers answer 415 to everything but gRPC. The route has not promised a health service.
    const failure = await checkGrpc(upstream, target, '', signal)
    return failure === 'UNIMPLEMENTED' ? undefined : failure
  }

  return {
    everyMs,
    timeoutMs,
    async probe({ address }, signal) {
      const failure = await check(address, signal)
      if (failure !== undefined) throw new UnavailableError(`the health check got ${failure}`)
    },
  }
}

async function checkGrpc(
  upstream: HttpUpstream | undefined,
  { address, host }: { readonly address: string; readonly host: string | undefined },
  service: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const name = new TextEncoder().encode(service)
  // The name is field 1, and has less than 16 KiB.
  const length = name.length < 128 ? [name.length] : [name.length | 128, name.length >> 7]
  const message = service === '' ? [] : [0x0a, ...length, ...name]
  const request = Uint8Array.of(0, 0, 0, message.length >> 8, message.length, ...message)
  const response = await upstream?.probeGrpc?.(
    address,
    '/grpc.health.v1.Health/Check',
    request,
    signal,
    host,
  )
  if (response === undefined) throw new CapabilityMissingError('this runtime cannot call gRPC')
  const { headers, body } = response
  const status = grpcStatusNames[Number(headers['grpc-status'])] ?? 'no gRPC status'
  if (status !== 'OK') return status
  // After the prefix of the message: field 1, with the value SERVING.
  return body[5] === 0x08 && body[6] === 1 ? undefined : 'NOT_SERVING'
}
