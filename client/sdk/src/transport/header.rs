//! The headers of responses.

use holdfast_proto::v1;

/// A response message with a header.
pub(crate) trait HasHeader {
    fn header(&self) -> Option<&v1::Header>;
}

/// A client without a certificate could not follow up on one.
impl HasHeader for v1::EnrollResponse {
    fn header(&self) -> Option<&v1::Header> {
        None
    }
}

macro_rules! impl_has_header {
    ($($message:ident),* $(,)?) => {$(
        impl HasHeader for v1::$message {
            fn header(&self) -> Option<&v1::Header> {
                self.header.as_ref()
            }
        }
    )*};
}

impl_has_header!(
    RangeResponse,
    PutResponse,
    DeleteResponse,
    TransactResponse,
    HistoryResponse,
    DestroyedResponse,
    DiffResponse,
    RevisionAtResponse,
    RollbackResponse,
    ApproveResponse,
    PreviewApprovalResponse,
    CheckResponse,
    CompactResponse,
    SetRetentionResponse,
    LeaseGrantResponse,
    LeaseRevokeResponse,
    LeaseKeepAliveResponse,
    LeaseTimeToLiveResponse,
    LeaseListResponse,
    LockAcquireResponse,
    LockReleaseResponse,
    CampaignResponse,
    ProclaimResponse,
    LeaderResponse,
    StatusResponse,
    MemberListResponse,
    CreateTokenResponse,
    PromoteResponse,
    DemoteResponse,
    RestoreBackupResponse,
    RemoveResponse,
    AuthorityStatusResponse,
    ReplaceAuthorityResponse,
    RetireAuthorityResponse,
    TransferLeaderResponse,
    CreateBackupResponse,
    ListBackupsResponse,
    VerifyBackupResponse,
    SecretPutResponse,
    RevealResponse,
    ExpiriesResponse,
    KnownToResponse,
    SecretDestroyResponse,
    ForgetHistoryResponse,
    RotationResponse,
    RotationListResponse,
    CertificateResponse,
    CertificateCheckResponse,
    KeyringStatusResponse,
    InitRecoveryResponse,
    AuditVerifyResponse,
    ChallengeRecoveryResponse,
    VerifyRecoveryResponse,
    RotateResponse,
    RoleSetResponse,
    RoleRemoveResponse,
    RoleListResponse,
    GrantChangeResponse,
    PolicyCheckResponse,
    GrantListResponse,
    IdentityIssueResponse,
    IdentityRevokeResponse,
    IdentityListResponse,
    IdentityRenewResponse,
    CertificateRevokeResponse,
    TokenCreateResponse,
    TokenListResponse,
    TokenRevokeResponse,
    WaitingResponse,
    SignOutResponse,
    CanResponse,
    FleetReportResponse,
    FleetListResponse,
    FleetReadersResponse,
    FleetForgetResponse,
    OfferKeyResponse,
    EscrowFindResponse,
    EscrowReportResponse,
    EscrowCheckInResponse,
    FleetAdministratorsResponse,
    HealthResponse,
    ListReceiversResponse,
    TestAlertResponse,
);
