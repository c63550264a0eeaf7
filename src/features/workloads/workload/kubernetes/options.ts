/**
 * The options of `toKubernetes()`.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { requirePattern } from '../specification.ts'

export interface KubernetesOptions {
  /**
   * The container image. Range: 1 to 500 characters.
   * @defaultValue the name of the workload
   */
  readonly image?: string
  /**
   * The Pod Security level that the pods meet. With `restricted` they run as `runAsUser`, without capabilities or privilege
   * escalation, and under the runtime's seccomp profile.
   * @defaultValue `'baseline'`
   */
  readonly podSecurity?: 'baseline' | 'restricted'
  /**
   * The numeric user of the container. Range: 1 to 2_147_483_647.
   * @defaultValue the image's user; with `restricted` 1000, which is `node` in the official images
   */
  readonly runAsUser?: number
  /**
   * The name of a Secret whose keys become environment variables of the container, such as `DATABASE_URL`.
   * @defaultValue none
   */
  readonly envSecret?: string
  /**
   * Adds a Service with the name of the workload, which forwards port 80 to the `PORT` of the ready pods.
   * @defaultValue `false`
   */
  readonly service?: boolean
  /**
   * Writes the autoscaler as a ScaledObject of KEDA, which queries Prometheus without a metrics adapter.
   * @defaultValue a HorizontalPodAutoscaler
   */
  readonly keda?: KedaOptions
}

export interface KedaOptions {
  /** The URL at which KEDA reaches Prometheus, without credentials. */
  readonly prometheusUrl: string
  /** The Kubernetes namespace of the pods. The queries select it by the label `namespace`. */
  readonly namespace: string
}

export interface KubernetesSettings {
  readonly image: string
  readonly isRestricted: boolean
  readonly runAsUser: number | undefined
  readonly envSecret: string | undefined
  readonly hasService: boolean
  readonly keda: KedaOptions | undefined
}

const names = optionNames<KubernetesOptions>({
  image: true,
  podSecurity: true,
  runAsUser: true,
  envSecret: true,
  service: true,
  keda: true,
})
const kedaNames = optionNames<KedaOptions>(
  { prometheusUrl: true, namespace: true },
  { serverAddress: 'prometheusUrl' },
)
const secretName = /^(?=.{1,253}$)[a-z\d]([a-z\d-]*[a-z\d])?(\.[a-z\d]([a-z\d-]*[a-z\d])?)*$/

/** @throws {InvalidArgumentError} */
export function kubernetesSettings(
  node: HoldfastNode,
  name: string,
  options: KubernetesOptions | undefined,
): KubernetesSettings {
  requireOptions('options of toKubernetes', options)
  checkOptionNames(node, 'toKubernetes()', options, names)
  const of = `of the workload "${name}"`
  const { image = name, podSecurity = 'baseline', envSecret, service = false, keda } = options ?? {}
  requireText(`image ${of}`, image, 500)
  // Kubernetes accepts such a Deployment, and then refuses each of its pods.
  requirePattern(`image ${of}`, image, /^[^\s\u0085](.*[^\s\u0085])?$/s, 'no white space around it')
  requireOneOf(`podSecurity ${of}`, podSecurity, ['baseline', 'restricted'])
  const isRestricted = podSecurity === 'restricted'
  const { runAsUser = isRestricted ? 1_000 : undefined } = options ?? {}
  if (runAsUser !== undefined) requireInteger(`runAsUser ${of}`, runAsUser, 1, 2_147_483_647)
  // The value is not shown: it may be the secret itself.
  if (envSecret !== undefined && !(typeof envSecret === 'string' && secretName.test(envSecret))) {
    throw new InvalidArgumentError(
      `envSecret ${of} is not usable; expected the name of a Secret: up to 253 lower-case letters, digits, inner hyphens and dots`,
    )
  }
  requireBoolean(`service ${of}`, service)
  if (keda !== undefined) requireKeda(node, of, keda)
  return { image, isRestricted, runAsUser, envSecret, hasService: service, keda }
}

function requireKeda(node: HoldfastNode, of: string, keda: KedaOptions): void {
  requireObject(`keda ${of}`, keda, ['prometheusUrl', 'namespace'])
  checkOptionNames(node, `keda ${of}`, keda, kedaNames)
  const { prometheusUrl, namespace } = keda
  // The value is not shown: it may hold a password.
  if (
    typeof prometheusUrl !== 'string' ||
    !/^https?:\/\/[^\s/@?#]+(\/[^\s?#]*)?$/.test(prometheusUrl)
  ) {
    throw new InvalidArgumentError(
      `keda.prometheusUrl ${of} is not usable; expected a URL without credentials or a query, such as "http://prometheus.monitoring:9090"`,
    )
  }
  const expected = '1 to 63 lower-case letters, digits and inner hyphens'
  requirePattern(`keda.namespace ${of}`, namespace, /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/, expected)
}
