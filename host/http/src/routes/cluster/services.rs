//! Metrics of the services.

use coracle_service::{Health, ServiceStatus};

use super::exposition::Page;

/// Renders a series of each gauge for each service.
pub fn page(services: &[ServiceStatus]) -> String {
    let mut page = Page::default();
    let mut write = |name, help, value: fn(&ServiceStatus) -> usize| {
        let values = services.iter().map(|it| (&it.summary.service, value(it)));
        page.gauges((name, help), "service", values);
    };
    write("coracle_service_running", "Whether the service runs on a machine.", |it| {
        usize::from(it.summary.state == "running")
    });
    write("coracle_service_failing", "Whether its check fails, or has not passed yet.", |it| {
        usize::from(matches!(it.summary.health, Health::Failing | Health::Pending))
    });
    write("coracle_service_maintenance", "Whether it may be stopped on purpose.", |it| {
        usize::from(it.is_in_maintenance())
    });
    write("coracle_service_standbys", "Machines that would take over now.", |it| {
        it.standbys().count()
    });
    write("coracle_service_recent_failovers", "Failovers in the last ten minutes.", |it| {
        it.recent_failovers
    });
    write("coracle_service_warnings", "Warnings in coracle service list.", |it| it.warnings.len());
    page.finish()
}
