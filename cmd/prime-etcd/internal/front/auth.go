package front

import (
	"context"
	"encoding/base64"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/auth"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/token"
)

// highestCost limits the bcrypt cost of a stored hash that is checked. A check cannot be interrupted, and takes
// seconds at this cost and days at the highest that a client can store.
const highestCost = 17

type authService struct {
	pb.UnimplementedAuthServer
	s *Server
}

// Authenticate orders nothing: no replica sees the password, and none has to know of the token.
func (a authService) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	s := a.s
	if err := s.barrier(ctx); err != nil {
		return nil, err
	}
	if !s.store.View().Auth.IsAuthEnabled() {
		return nil, auth.ErrAuthNotEnabled
	}
	c := token.Claims{User: r.Name}
	err := s.inTurn(ctx, s.passwords, func() (err error) {
		for ctx.Err() == nil {
			v := s.store.View()
			c.Stamp = v.Stamp(r.Name)
			if cost, _ := bcrypt.Cost(v.Password(r.Name)); cost > max(highestCost, s.o.BcryptCost) {
				return status.Errorf(codes.FailedPrecondition, "prime-etcd: cannot check the password: its hash has "+
					"bcrypt cost %d; set the password again, or raise --bcrypt-cost to that value", cost)
			}
			c.Revision, err = v.Auth.CheckPassword(r.Name, r.Password)
			if c.Stamp == s.store.View().Stamp(r.Name) { // so it is that of the password which was checked
				return err
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	c.Expires = time.Now().Add(s.o.TokenTTL)
	return &pb.AuthenticateResponse{Header: s.fill(nil), Token: token.Sign(s.store.Key(), s.cluster, c)}, nil
}

// hash is a password as the state machine takes it. Only those who may set one get the processor's time.
func (a authService) hash(ctx context.Context, password string) (hashed string, err error) {
	if err := a.s.read(ctx, linearizable, rootOnly, nil); err != nil {
		return "", err
	}
	err = a.s.inTurn(ctx, a.s.passwords, func() error {
		raw, err := bcrypt.GenerateFromPassword([]byte(password), a.s.o.BcryptCost)
		hashed = base64.StdEncoding.EncodeToString(raw)
		return err
	})
	return hashed, err
}

func (a authService) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (_ *pb.AuthUserAddResponse, err error) {
	add := &pb.AuthUserAddRequest{Name: r.Name, Options: r.Options}
	if !r.Options.GetNoPassword() {
		if add.HashedPassword, err = a.hash(ctx, r.Password); err != nil {
			return nil, err
		}
	}
	return submit[*pb.AuthUserAddResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserAdd: add})
}

func (a authService) UserChangePassword(
	ctx context.Context, r *pb.AuthUserChangePasswordRequest,
) (_ *pb.AuthUserChangePasswordResponse, err error) {
	change := &pb.AuthUserChangePasswordRequest{Name: r.Name, HashedPassword: r.HashedPassword}
	if r.Password != "" {
		if change.HashedPassword, err = a.hash(ctx, r.Password); err != nil {
			return nil, err
		}
	}
	return submit[*pb.AuthUserChangePasswordResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserChangePassword: change})
}

func (a authService) AuthEnable(ctx context.Context, r *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	return submit[*pb.AuthEnableResponse](ctx, a.s, &pb.InternalRaftRequest{AuthEnable: r})
}

func (a authService) AuthDisable(ctx context.Context, r *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	return submit[*pb.AuthDisableResponse](ctx, a.s, &pb.InternalRaftRequest{AuthDisable: r})
}

func (a authService) AuthStatus(ctx context.Context, r *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return submit[*pb.AuthStatusResponse](ctx, a.s, &pb.InternalRaftRequest{AuthStatus: r})
}

func (a authService) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	return submit[*pb.AuthUserGetResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserGet: r})
}

func (a authService) UserList(ctx context.Context, r *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	return submit[*pb.AuthUserListResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserList: r})
}

func (a authService) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	return submit[*pb.AuthUserDeleteResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserDelete: r})
}

func (a authService) UserGrantRole(
	ctx context.Context, r *pb.AuthUserGrantRoleRequest,
) (*pb.AuthUserGrantRoleResponse, error) {
	return submit[*pb.AuthUserGrantRoleResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserGrantRole: r})
}

func (a authService) UserRevokeRole(
	ctx context.Context, r *pb.AuthUserRevokeRoleRequest,
) (*pb.AuthUserRevokeRoleResponse, error) {
	return submit[*pb.AuthUserRevokeRoleResponse](ctx, a.s, &pb.InternalRaftRequest{AuthUserRevokeRole: r})
}

func (a authService) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	return submit[*pb.AuthRoleAddResponse](ctx, a.s, &pb.InternalRaftRequest{AuthRoleAdd: r})
}

func (a authService) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	return submit[*pb.AuthRoleGetResponse](ctx, a.s, &pb.InternalRaftRequest{AuthRoleGet: r})
}

func (a authService) RoleList(ctx context.Context, r *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	return submit[*pb.AuthRoleListResponse](ctx, a.s, &pb.InternalRaftRequest{AuthRoleList: r})
}

func (a authService) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	return submit[*pb.AuthRoleDeleteResponse](ctx, a.s, &pb.InternalRaftRequest{AuthRoleDelete: r})
}

func (a authService) RoleGrantPermission(
	ctx context.Context, r *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	return submit[*pb.AuthRoleGrantPermissionResponse](ctx, a.s, &pb.InternalRaftRequest{AuthRoleGrantPermission: r})
}

func (a authService) RoleRevokePermission(
	ctx context.Context, r *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	return submit[*pb.AuthRoleRevokePermissionResponse](ctx, a.s, &pb.InternalRaftRequest{AuthRoleRevokePermission: r})
}
