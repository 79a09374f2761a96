//! The fleet service, which stores reports.

use holdfast_proto::v1;
use tonic::{Request, Response, Status, async_trait};

use super::{Context, not_simulated};

#[async_trait]
impl v1::fleet_server::Fleet for Context {
    async fn report(
        &self,
        request: Request<v1::FleetReportRequest>,
    ) -> Result<Response<v1::FleetReportResponse>, Status> {
        self.apply_behavior().await?;
        let reports = request.into_inner().reports;
        let header = self.header();
        let mut state = self.shared.state();
        let mut refused = Vec::new();
        if !state.no_reports.is_empty() {
            let why = state.no_reports.clone();
            let all = (0..).zip(&reports);
            refused.extend(all.map(|(index, _)| v1::FleetRefused {
                index,
                why: why.clone(),
            }));
        }
        state.reports.extend(reports);
        Ok(Response::new(v1::FleetReportResponse { header, refused }))
    }

    async fn list(
        &self,
        _: Request<v1::FleetListRequest>,
    ) -> Result<Response<v1::FleetListResponse>, Status> {
        not_simulated()
    }

    async fn readers(
        &self,
        _: Request<v1::FleetReadersRequest>,
    ) -> Result<Response<v1::FleetReadersResponse>, Status> {
        not_simulated()
    }

    async fn forget(
        &self,
        _: Request<v1::FleetForgetRequest>,
    ) -> Result<Response<v1::FleetForgetResponse>, Status> {
        not_simulated()
    }

    async fn administrators(
        &self,
        _: Request<v1::FleetAdministratorsRequest>,
    ) -> Result<Response<v1::FleetAdministratorsResponse>, Status> {
        self.apply_behavior().await?;
        Ok(Response::new(v1::FleetAdministratorsResponse {
            header: self.header(),
            identities: self.shared.state().administrators.clone(),
        }))
    }
}
