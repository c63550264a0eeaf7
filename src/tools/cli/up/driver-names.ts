/**
 * The engines that `holdfast up` passes to its services.
 */

/** The ports whose driver can be selected on the command line. */
export const selectablePorts = ['leases', 'registry', 'records', 'queues'] as const

/** The name or URL of each port's engine. `otherwise` serves all other ports. */
export type DriverNames = Readonly<Record<(typeof selectablePorts)[number] | 'otherwise', string>>

/** The driver that every plan has. */
export const defaultDriver: string = 'sqlite'
