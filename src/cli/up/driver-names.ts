/**
 * The engines that `holdfast up` passes to its services.
 */

/** Ports whose driver can be chosen when a plan is brought up. */
export const chosenPorts = ['leases', 'registry', 'records', 'queues'] as const

/** The name or the URL of the engine behind each port; `otherwise` serves what is the services' own. */
export type DriverNames = Readonly<Record<(typeof chosenPorts)[number] | 'otherwise', string>>

/** The driver that every plan has. */
export const defaultDriver: string = 'sqlite'
