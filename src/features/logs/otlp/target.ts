/**
 * The `otlp` option of `logs()`, and its checks.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'

export const otlpProtocols = ['http/json', 'http/protobuf'] as const

export interface OtlpTarget {
  /** With its path: `http://localhost:4318/v1/logs`. */
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  /**
   * `'http/protobuf'` uses OpenTelemetry's exporter, which needs the package `@opentelemetry/exporter-logs-otlp-proto`
   * and reads the `OTEL_EXPORTER_OTLP_*` variables for compression, certificates and its timeout.
   * @defaultValue 'http/json', which needs no package
   */
  readonly protocol?: (typeof otlpProtocols)[number] | undefined
}

export function requireOtlpTarget(subject: string, target: OtlpTarget): void {
  requireObject(subject, target)
  const { url, headers = {}, protocol } = target
  requireText(`url of ${subject}`, url, 2_048)
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) {
    throw new InvalidArgumentError(
      `url of ${subject} is ${shownValue(url)}; expected one like http://localhost:4318/v1/logs`,
    )
  }
  if (protocol !== undefined) requireOneOf(`protocol of ${subject}`, protocol, otlpProtocols)
  requireOptions(`headers of ${subject}`, headers)
  for (const [name, value] of Object.entries(headers)) {
    if (/^[\w-]+$/.test(name) && typeof value === 'string' && /^[ -~]+$/.test(value)) continue
    throw new InvalidArgumentError(
      `header ${shownValue(name)} of ${subject} cannot be sent; expected a name and a value of printable ASCII`,
    )
  }
}
